import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A node for the workload broadcast. It sends all that it knows to a random peer, ten times a second. */
public class Node {
    static final Set<String> known = ConcurrentHashMap.newKeySet();
    static final ScheduledExecutorService pool = Executors.newScheduledThreadPool(3);

    /** The items of a field that holds a word, a number or a list of those. */
    static String[] field(String line, String name) {
        Matcher found = Pattern.compile("\"" + name + "\":(\\[[^\\]]*\\]|[^,}]*)").matcher(line);
        String items = found.find() ? found.group(1).replaceAll("[\\[\\]\" ]", "") : "";
        return items.isEmpty() ? new String[0] : items.split(",");
    }

    static void send(String src, String dest, String fields) {
        System.out.println(String.join("", "{\"src\":\"", src, "\",\"dest\":\"", dest, "\",\"body\":{", fields,
            ",\"messages\":", known.toString(), "}}"));
    }

    static void handle(String line) {
        String type = field(line, "type")[0];
        String me = field(line, "dest")[0];
        known.addAll(Set.of(field(line, type.equals("gossip") ? "messages" : "message")));
        if (type.equals("init")) {
            String[] nodes = field(line, "node_ids");
            Random random = new Random();
            Runnable gossip = () -> send(me, nodes[random.nextInt(nodes.length)], "\"type\":\"gossip\"");
            pool.scheduleAtFixedRate(gossip, 100, 100, TimeUnit.MILLISECONDS);
        }
        if (!type.equals("gossip")) {
            send(me, field(line, "src")[0], "\"type\":\"" + type + "_ok\",\"in_reply_to\":" + field(line, "msg_id")[0]);
        }
    }

    public static void main(String[] arguments) {
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> pool.execute(() -> handle(line)));
    }
}
