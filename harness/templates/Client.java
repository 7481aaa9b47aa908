// A client for squall. One program serves all clients of a node (shared = true in system.toml), since Java takes a while to start.
// It gets an operation a line, and answers with a line, in any order:
//
//     {"id":1,"f":"write","value":[3,7],"client":1}
//     {"id":1,"type":"ok"}
//
// Its store is a toy at the end of this file. To test yours: connect to it in Store, call it in perform, and let system.toml
// start it. After each change: javac -d classes Client.java

import java.io.*;
import java.net.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.regex.*;

public class Client {
    // The node that this program talks to.
    static final String IP = System.getenv().getOrDefault("SQUALL_IP", "127.0.0.1");
    static final int PORT = Integer.parseInt(System.getenv().getOrDefault("SQUALL_PORT", "7000"));
    static final int TIMEOUT_MS = 4000; // squall gives an operation up after 5 s

    /** A connection to the store. Replace this by your own. */
    static class Store {
        final PrintWriter out;
        final BufferedReader in;

        Store() throws IOException {
            Socket socket = new Socket();
            socket.connect(new InetSocketAddress(IP, PORT), TIMEOUT_MS);
            socket.setSoTimeout(TIMEOUT_MS);
            out = new PrintWriter(socket.getOutputStream(), true);
            in = new BufferedReader(new InputStreamReader(socket.getInputStream()));
        }

        String ask(String command, List<String> words) throws IOException {
            out.println(command + " " + String.join(" ", words));
            String answer = in.readLine();
            if (answer == null) throw new EOFException("the store ended the connection");
            return answer;
        }
    }

    /** The beginning of each key in the store: no run may read what an earlier one wrote. */
    static final String PREFIX = System.getenv().getOrDefault("SQUALL_RUN", "") + "/";

    //: register
    /** The words with the run in the key. */
    static List<String> named(List<String> words) {
        List<String> named = new ArrayList<>(words);
        named.set(0, PREFIX + words.get(0));
        return named;
    }

    //: end
    /**
     * Carries out one operation, whose value has these words: "[3,[1,2]]" has 3, 1 and 2. Returns the rest of the answer: "ok" is
     * for what took effect, "fail" for what surely did not and never will.
     */
    static String perform(Store store, String f, List<String> words) throws IOException {
        switch (f) {
            case "clean": // after a run with --running: remove its keys
                store.ask("clean", List.of(PREFIX));
                return "\"type\":\"ok\"";
            //: register
            case "read":
                return ok("[" + words.get(0) + "," + store.ask("get", named(words).subList(0, 1)) + "]");
            case "write":
                store.ask("set", named(words));
                return "\"type\":\"ok\"";
            case "cas": // a store without it answers fail
                boolean done = store.ask("cas", named(words)).equals("true");
                return done ? "\"type\":\"ok\"" : "\"type\":\"fail\",\"error\":\"cas-mismatch\"";
            //: set
            case "add":
                store.ask("add", List.of(PREFIX + "all", words.get(0)));
                return "\"type\":\"ok\"";
            case "read":
                return ok(store.ask("members", List.of(PREFIX + "all")));
            //: counter
            case "add":
                store.ask("add", List.of(PREFIX + "all", words.get(0)));
                return "\"type\":\"ok\"";
            case "read":
                return ok(store.ask("sum", List.of(PREFIX + "all")));
            //: queue
            case "enqueue":
                store.ask("push", List.of(PREFIX + "all", words.get(0)));
                return "\"type\":\"ok\"";
            case "dequeue": // null if the queue is empty
                return ok(store.ask("pop", List.of(PREFIX + "all")));
            //: txn
            case "txn": // all steps or none: [["append",1,5],["r",1,null]] has the words "append", 1, 5, "r", 1 and null
                List<String> steps = new ArrayList<>(words);
                for (int at = 1; at < steps.size(); at += 3) steps.set(at, PREFIX + steps.get(at));
                return ok(store.ask("txn", steps).replace(PREFIX, ""));
            //: end
            default:
                return "\"type\":\"fail\",\"error\":\"this client does not support " + f + "\"";
        }
    }

    static String ok(String value) {
        return "\"type\":\"ok\",\"value\":" + value;
    }

    /** The rest of the answer to an operation that has thrown an error. */
    static String failed(String f, Throwable error) {
        String why = error.toString().replaceAll("[\"\\\\\\p{Cntrl}]", " ");
        // This client has thrown such an error itself, and not the connection or a driver.
        if (error.getClass().getName().matches("java\\.(lang|util)\\.\\w+") && error.getCause() == null) {
            // The store may have sent nonsense. With these words the run cannot be valid.
            return "\"type\":\"info\",\"error\":\"mistake in the client: " + why + "\"";
        }
        // A read that brings nothing had no effect, nor had what was never asked. Of all else nobody knows, and "fail" would be
        // a lie. After lost_node the next client talks to another node.
        boolean harmless = f.equals("read") || error instanceof ConnectException;
        return "\"type\":\"" + (harmless ? "fail" : "info") + "\",\"error\":\"" + why + "\",\"lost_node\":true";
    }

    /** Enough JSON for these operations. Take a library for yours. */
    static final Pattern OPERATION = Pattern.compile("\"id\":(\\d+),\"f\":\"([^\"]+)\",\"value\":(.*),\"client\":(\\d+)");
    static final Pattern WORD = Pattern.compile("\"[^\"]*\"|[^\\[\\],\\s]+");

    static List<String> words(String value) {
        return WORD.matcher(value).results().map(MatchResult::group).toList();
    }

    public static void main(String[] arguments) throws Exception {
        if (arguments.length > 0) {
            toy();
        }
        // Each client of the run has a thread and a connection of its own.
        Map<String, ExecutorService> threads = new HashMap<>();
        Map<String, Store> stores = new ConcurrentHashMap<>();
        BufferedReader operations = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = operations.readLine()) != null; ) {
            Matcher operation = OPERATION.matcher(line);
            if (!operation.find()) throw new IOException("no operation: " + line);
            String id = operation.group(1), f = operation.group(2), client = operation.group(4);
            List<String> words = words(operation.group(3));
            if (f.equals("close")) { // this client has gone, and nobody waits for an answer
                ExecutorService thread = threads.remove(client);
                if (thread != null) thread.shutdown();
                stores.remove(client);
                continue;
            }
            threads.computeIfAbsent(client, name -> Executors.newSingleThreadExecutor()).execute(() -> {
                String answer;
                try {
                    if (!stores.containsKey(client)) stores.put(client, new Store());
                    answer = perform(stores.get(client), f, words);
                } catch (Throwable error) {
                    answer = failed(f, error);
                    stores.remove(client);
                }
                System.out.println("{\"id\":" + id + "," + answer + "}");
            });
        }
        System.exit(0);
    }

    /** The store: in memory, on one node. Delete it when you have your own. */
    static void toy() throws IOException {
        ServerSocket server = new ServerSocket(PORT);
        while (true) {
            Socket socket = server.accept();
            new Thread(() -> {
                try (BufferedReader in = new BufferedReader(new InputStreamReader(socket.getInputStream()));
                        PrintWriter out = new PrintWriter(socket.getOutputStream(), true)) {
                    for (String line; (line = in.readLine()) != null; ) {
                        String[] parts = line.split(" ", 2);
                        out.println(parts[0].equals("clean") ? clean(parts[1]) : run(parts[0], words(parts[1])));
                    }
                } catch (IOException gone) {
                    // The client has gone.
                }
            }).start();
        }
    }

    static synchronized String clean(String prefix) {
        return "" + values.keySet().removeIf(key -> key.startsWith(prefix));
    }

    //: register
    static final Map<String, String> values = new HashMap<>();

    static synchronized String run(String command, List<String> words) {
        String now = values.getOrDefault(words.get(0), "null");
        if (command.equals("get")) return now;
        if (command.equals("cas") && !now.equals(words.get(1))) return "false";
        values.put(words.get(0), words.get(words.size() - 1));
        return "true";
    }
    //: set
    static final Map<String, List<String>> values = new HashMap<>();

    static synchronized String run(String command, List<String> words) {
        List<String> elements = values.computeIfAbsent(words.get(0), key -> new ArrayList<>());
        if (command.equals("add")) elements.add(words.get(1));
        return "[" + String.join(",", elements) + "]";
    }
    //: counter
    static final Map<String, Long> values = new HashMap<>();

    static synchronized String run(String command, List<String> words) {
        long amount = command.equals("add") ? Long.parseLong(words.get(1)) : 0;
        return "" + values.merge(words.get(0), amount, Long::sum);
    }
    //: queue
    static final Map<String, Deque<String>> values = new HashMap<>();

    static synchronized String run(String command, List<String> words) {
        Deque<String> elements = values.computeIfAbsent(words.get(0), key -> new ArrayDeque<>());
        if (command.equals("push")) elements.add(words.get(1));
        return command.equals("pop") && !elements.isEmpty() ? elements.pop() : "null";
    }
    //: txn
    static final Map<String, String> values = new HashMap<>();

    static synchronized String run(String command, List<String> words) {
        List<String> steps = new ArrayList<>();
        for (int at = 0; at < words.size(); at += 3) {
            String f = words.get(at), key = words.get(at + 1), value = words.get(at + 2);
            String now = values.get(key);
            if (f.equals("\"append\"")) {
                values.put(key, now == null ? "[" + value + "]" : now.replace("]", "," + value + "]"));
            } else if (f.equals("\"w\"")) {
                values.put(key, value);
            } else {
                value = now == null ? "null" : now;
            }
            steps.add("[" + f + "," + key + "," + value + "]");
        }
        return "[" + String.join(",", steps) + "]";
    }
    //: end
}
