// Your actions and rules. As it is, this books seats in squall's built-in store; change it to fit your system.

import java.io.IOException;
import java.util.*;
import java.util.concurrent.*;
import squall.Squall;

public class Test extends Squall {
    // One process serves all clients, with a thread for each call. This is what the guests were told.
    static final Map<Integer, Long> guests = new ConcurrentHashMap<>();
    static final Deque<Integer> newestSeats = new ConcurrentLinkedDeque<>();

    public static void main(String[] arguments) throws IOException {
        // Clients call the actions at random. Any result counts as success, and an exception as an unknown outcome.
        action("book", 3, Test::book);
        action("look", 1, t -> t.http("GET", ":8080/v1/kv/seat-" + t.nextInt(5000), null).body());
        // squall evaluates this during the faults and after them. An exception makes it neither true nor false.
        always("the last booking is stored", Map.of("every", "100ms"), t -> check(t, 1));
        // This must become true after the faults are healed.
        eventually("no booking is lost", Map.of("within", "10s"), t -> check(t, 200));
        run();
    }

    static Object book(Call t) throws Exception {
        int seat = t.nextInt(5000);
        long guest = t.unique();
        // ":8080" is this client's node. "api:8080" would be a replica of the service api.
        Reply reply = t.http("POST", ":8080/v1/kv/seat-" + seat + "/cas", Json.object("old", null, "new", guest));
        t.sometimes(reply.status() == 409, "two guests want one seat", null);
        if (reply.status() != 200) return Json.object("seat", seat, "refused", reply.status());
        long first = guests.computeIfAbsent(seat, free -> guest);
        newestSeats.push(seat);
        String details = "seat " + seat + " was sold to " + first + " and to " + guest;
        t.always(first == guest, "no seat is sold twice", details);
        return Json.object("seat", seat);
    }

    static void check(Call t, int last) throws Exception {
        for (int seat : newestSeats.stream().limit(last).toList()) {
            Object guest = guests.get(seat), stored = t.http("GET", ":8080/v1/kv/seat-" + seat, null).get("value");
            t.check(guest.equals(stored), "seat " + seat + " was sold to " + guest + ", but the store has " + stored);
        }
    }
}
