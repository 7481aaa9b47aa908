// squall's library for test programs. Do not edit it: `squall new test --lang java --library` replaces it.

package squall;

import java.io.*;
import java.math.BigInteger;
import java.net.URI;
import java.net.http.*;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.regex.*;
import java.util.stream.*;

/** A test program extends this class, adds its actions and rules, and calls {@link #run}. */
public class Squall {
    /** Throw this in an action that has certainly had no effect. After any other exception the effect is unknown. */
    public static class Failed extends Exception {
        private static final long serialVersionUID = 1;

        public Failed(String message) {
            super(message);
        }
    }

    /** An HTTP response. The body is decoded if it is JSON, and else text. */
    public record Reply(int status, Object body, HttpHeaders headers) {
        public Object get(String key) {
            return ((Map<?, ?>) body).get(key);
        }
    }

    /** One call of an action or a rule. Its random numbers come from the seed of the run. */
    @SuppressWarnings("serial")
    public static class Call extends Random {
        private static final Map<?, ?> NODES = (Map<?, ?>) Json.parse(System.getenv("SQUALL_NODES"));
        private static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
        private final Map<?, ?> members;
        private final String ip;
        private final Long replica;
        private final long deadline;
        private final Scope scope = Scope.CURRENT.get();
        private long number;

        private Call(Map<?, ?> call) {
            super((Long) call.get("seed"));
            members = call.get("nodes") instanceof Map<?, ?> current ? current : NODES;
            ip = (String) call.get("ip");
            replica = (Long) call.get("replica");
            number = (Long) call.get("number");
            deadline = System.nanoTime() + (long) (((Number) call.get("timeout_s")).doubleValue() * 1e9);
        }

        /** The time that is left until squall gives up on this call. */
        public Duration timeout() {
            return Duration.ofNanos(Math.max(deadline - System.nanoTime(), 1_000_000));
        }

        public <T> T choice(List<T> items) {
            return items.get(nextInt(items.size()));
        }

        /** A number that no other action of the run gets. The first one is the value of the operation. */
        public long unique() {
            return (number += 1_000_000_000) - 1_000_000_000;
        }

        /** The IP address of a node, or of one replica of a service. For "" it is that of this client's node. */
        public String address(String name) {
            if (name.isEmpty() || addresses(name).contains(ip)) return ip;
            List<String> all = addresses(name);
            return replica == null ? choice(all) : all.get(replica.intValue() % all.size());
        }

        /** The IP addresses of all replicas of a service. */
        public List<String> addresses(String name) {
            if (members.get(name) instanceof List<?> all) return all.stream().map(String::valueOf).toList();
            throw new IllegalArgumentException("there is no service or node " + name + ", only " + NODES.keySet());
        }

        /**
         * Sends a request to "[NAME]:PORT/PATH", with a body in JSON unless it is null, and with the names and values
         * of headers. A status from 500 on throws an exception.
         */
        public Reply http(String method, String url, Object body, String... headers) throws Exception {
            String place = url.replaceFirst("^http://", ""), name = place.split("[:/]", 2)[0];
            String host = name.matches("[0-9.]+") ? name : address(name);
            var request = HttpRequest.newBuilder(URI.create("http://" + host + place.substring(name.length())));
            byte[] content = body instanceof byte[] raw ? raw : new byte[0];
            if (body != null && body != content) {
                content = Json.write(body).getBytes(StandardCharsets.UTF_8);
                request.header("Content-Type", "application/json");
            }
            for (int at = 0; at < headers.length; at += 2) request.setHeader(headers[at], headers[at + 1]);
            request.method(method, HttpRequest.BodyPublishers.ofByteArray(content));
            var pending = HTTP.sendAsync(request.build(), HttpResponse.BodyHandlers.ofString());
            HttpResponse<String> response;
            try {
                response = pending.get(timeout().toNanos(), TimeUnit.NANOSECONDS);
            } catch (ExecutionException error) {
                throw new IOException(error.getCause());
            } finally {
                pending.cancel(true);
            }
            int status = response.statusCode();
            if (status >= 500) throw new IOException("%d %.100s".formatted(status, response.body()));
            try {
                return new Reply(status, Json.parse(response.body()), response.headers());
            } catch (IllegalArgumentException notJson) {
                return new Reply(status, response.body(), response.headers());
            }
        }

        /** Unless the condition is true, makes the rule of this call false and throws. Catching changes nothing. */
        public void check(boolean condition, String details) {
            if (condition) return;
            AssertionError error = new AssertionError(details);
            scope.note(error);
            throw error;
        }

        /** States a rule that is broken if the condition is ever false here. */
        public void always(boolean condition, String name, Object details) {
            report("always", condition, name, details, new Throwable());
        }

        /** States that the condition is true here in some run, if the test reaches what it is meant to. */
        public void sometimes(boolean condition, String name, Object details) {
            report("sometimes", condition, name, details, new Throwable());
        }

        /** States a rule that is broken if this line is reached. */
        public void never(String name, Object details) {
            report("never", false, name, details, new Throwable());
        }
    }

    public interface Action {
        Object call(Call t) throws Exception;
    }

    /** The request has "method", "path", "query", "headers" and "body", and the result "status", "headers" and "body". */
    public interface OutsideHandler {
        Map<String, ?> call(Call t, Map<?, ?> request) throws Exception;
    }

    public interface Step {
        void call(Call t) throws Exception;
    }

    private static final List<Object> actions = new ArrayList<>(), rules = new ArrayList<>();
    private static final Map<String, OutsideHandler> handlers = new TreeMap<>();
    private static final List<Step> setups = new ArrayList<>();
    private static final Map<String, Action> bodies = new HashMap<>();
    private static final PrintStream output = new PrintStream(new FileOutputStream(FileDescriptor.out));

    // If one of these is thrown, the test is wrong, and not the system.
    private static final List<Class<?>> MISTAKES = List.of(
            ArithmeticException.class, ClassCastException.class, ConcurrentModificationException.class, Error.class,
            IllegalArgumentException.class, IndexOutOfBoundsException.class, NoSuchElementException.class,
            NullPointerException.class, UnsupportedOperationException.class);

    public static void action(String name, int weight, Action body) {
        actions.add(Json.object("name", name, "weight", weight));
        bodies.put("action " + name, body);
    }

    /** The times of a rule are "every", "within" and "timeout". It is false if t.check fails in it. */
    public static void always(String name, Map<String, String> times, Step body) {
        rule("always", name, times, body);
    }

    public static void sometimes(String name, Map<String, String> times, Step body) {
        rule("sometimes", name, times, body);
    }

    public static void eventually(String name, Map<String, String> times, Step body) {
        rule("eventually", name, times, body);
    }

    /** The step runs before the first action, and again until it throws no exception. */
    public static void setup(Step body) {
        setups.add(body);
    }

    /** The handler answers the system's requests to a host, such as "api.stripe.com". */
    public static void outside(String name, OutsideHandler handler) {
        handlers.put(name, handler);
    }

    /** Answers squall's requests until the run ends. */
    public static void run() throws IOException {
        ExecutorService threads = Executors.newCachedThreadPool();
        var requests = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = requests.readLine()) != null; ) {
            Map<?, ?> request = (Map<?, ?>) Json.parse(line);
            threads.execute(() -> answer(request.get("id"), (String) request.get("f"), request.get("value")));
        }
        System.exit(0);
    }

    private static void rule(String kind, String name, Map<String, String> times, Step body) {
        Map<String, Object> rule = Json.object("name", name, "kind", kind, "source", place(new Throwable()));
        rule.putAll(times);
        rules.add(rule);
        bodies.put("rule " + name, t -> {
            body.call(t);
            return Json.object("holds", true);
        });
    }

    private static Object perform(String f, Map<?, ?> call) throws Exception {
        if (f.equals("describe")) {
            return Json.object("actions", actions, "rules", rules, "outside", List.copyOf(handlers.keySet()));
        }
        Call t = new Call(call);
        if (call.get("request") instanceof Map<?, ?> request) return handlers.get(call.get("name")).call(t, request);
        if (!f.equals("setup")) return bodies.get(f + " " + call.get("name")).call(t);
        for (Step setup : setups) setup.call(t);
        return null;
    }

    /** One call with the threads that it starts. Their failed assertions count as its own. */
    private static class Scope {
        static final ThreadLocal<Scope> CURRENT = new InheritableThreadLocal<>();
        private final Set<Throwable> seen = Collections.newSetFromMap(new IdentityHashMap<>());
        private final String f, name;
        private Object broken;
        private boolean isOver;

        Scope(String f, String name) {
            this.f = f;
            this.name = name.isEmpty() ? "the program" : name;
        }

        /** Reports the failed assertions in an error, in its causes, and in the errors that it has suppressed. */
        synchronized void note(Throwable error) {
            if (error == null || !seen.add(error)) return;
            if (!(error instanceof AssertionError)) {
                note(error.getCause());
                for (Throwable suppressed : error.getSuppressed()) note(suppressed);
            } else if (f.equals("action") || f.equals("setup") && isOver) {
                report("always", false, "the assertions of " + name + " hold", error.getMessage(), error);
            } else if (broken == null && isOver) {
                send("bug", "an assertion failed after the rule " + name + " had returned (" + place(error) + ")");
            } else if (broken == null) {
                broken = Json.object("holds", false, "details", error.getMessage(), "source", place(error));
            }
        }

        /** Reports the error that has ended a call or a thread, and returns it in words. */
        String failed(Throwable error) {
            note(error);
            String text = error + " (" + place(error) + ")";
            if (!(error instanceof AssertionError) && MISTAKES.stream().anyMatch(kind -> kind.isInstance(error))) {
                error.printStackTrace();
                send("bug", text);
            }
            return text;
        }

        synchronized void answer(Object id, String type, String key, Object value) {
            isOver = true;
            if (broken != null && f.equals("rule")) send("id", id, "type", "ok", "value", broken);
            else if (broken != null && type.equals("ok")) send("id", id, "type", "info", "error", Json.write(broken));
            else send("id", id, "type", type, key, value);
        }
    }

    private static void answer(Object id, String f, Object call) {
        Scope scope = new Scope(f, call instanceof Map<?, ?> named ? (String) named.get("name") : "");
        Scope.CURRENT.set(scope);
        try {
            scope.answer(id, "ok", "value", perform(f, (Map<?, ?>) call));
        } catch (Failed error) {
            scope.answer(id, "fail", "error", error.getMessage());
        } catch (Throwable error) {
            scope.answer(id, "info", "error", scope.failed(error));
        }
    }

    private static void report(String kind, boolean holds, String name, Object details, Throwable at) {
        send("rule", name, "kind", kind, "holds", holds, "details", details, "source", place(at));
    }

    /** The innermost line of the test program, whose classes are in the package that has called this library. */
    private static String place(Throwable at) {
        StackTraceElement[] frames = at.getStackTrace();
        String own = "";
        for (int i = 1; i < frames.length; i++) {
            if (isLibrary(frames[i]) != isLibrary(frames[i - 1])) {
                StackTraceElement other = frames[isLibrary(frames[i]) ? i - 1 : i];
                if (other.getModuleName() == null) own = packageOf(other);
            }
        }
        String wanted = own;
        return Stream.of(frames)
                .filter(frame -> packageOf(frame).equals(wanted) && !isLibrary(frame))
                .map(frame -> frame.getFileName() + ":" + frame.getLineNumber())
                .findFirst()
                .orElse(null);
    }

    private static boolean isLibrary(StackTraceElement frame) {
        return "Squall.java".equals(frame.getFileName());
    }

    private static String packageOf(StackTraceElement frame) {
        return frame.getClassName().substring(0, frame.getClassName().lastIndexOf('.') + 1);
    }

    private static void send(Object... keysAndValues) {
        output.writeBytes((Json.write(Json.object(keysAndValues)) + "\n").getBytes(StandardCharsets.UTF_8));
    }

    static {
        // Answers get the real standard output, so that the program can print.
        System.setOut(System.err);
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            if (thread.getName().equals("main")) return;
            Objects.requireNonNullElseGet(Scope.CURRENT.get(), () -> new Scope("action", "")).failed(error);
        });
    }

    /** JSON as Map, List, String, Long, BigInteger, Double, Boolean and null. */
    public static class Json {
        private static final Pattern TOKEN = Pattern.compile("\"(?:[^\"\\\\]++|\\\\.)*+\"|[-+.\\w]+|\\S");
        private static final Pattern ESCAPE = Pattern.compile("\\\\(?:u(\\p{XDigit}{4})|(.))");
        private static final Pattern UNSAFE = Pattern.compile("[\"\\\\\\x00-\\x1f]");

        public static Map<String, Object> object(Object... keysAndValues) {
            Map<String, Object> map = new LinkedHashMap<>();
            for (int at = 0; at < keysAndValues.length; at += 2) map.put("" + keysAndValues[at], keysAndValues[at + 1]);
            return map;
        }

        public static String write(Object value) {
            if (value instanceof Map<?, ?> map) {
                var members = map.entrySet().stream().map(it -> write("" + it.getKey()) + ":" + write(it.getValue()));
                return members.collect(Collectors.joining(",", "{", "}"));
            }
            if (value instanceof Collection<?> items) {
                return items.stream().map(Json::write).collect(Collectors.joining(",", "[", "]"));
            }
            boolean isNumber = value instanceof Number number && Double.isFinite(number.doubleValue());
            if (value == null || value instanceof Boolean || isNumber) return "" + value;
            Matcher unsafe = UNSAFE.matcher(value.toString());
            return '"' + unsafe.replaceAll(it -> "\\\\u%04x".formatted((int) it.group().charAt(0))) + '"';
        }

        /** Throws an IllegalArgumentException if the text is not JSON. */
        public static Object parse(String text) {
            var tokens = new ArrayDeque<>(TOKEN.matcher(text).results().map(MatchResult::group).toList());
            Object value = read(tokens);
            expect(tokens.isEmpty());
            return value;
        }

        private static Object read(Deque<String> tokens) {
            expect(!tokens.isEmpty());
            String token = tokens.pop();
            if (token.equals("[") || token.equals("{")) {
                boolean isList = token.equals("[");
                List<Object> items = new ArrayList<>();
                while (!(isList ? "]" : "}").equals(tokens.peek())) {
                    expect(items.isEmpty() || ",".equals(tokens.poll()));
                    items.add(read(tokens));
                    if (isList) continue;
                    expect(":".equals(tokens.poll()));
                    items.add(read(tokens));
                }
                tokens.pop();
                return isList ? items : object(items.toArray());
            }
            if (token.length() > 1 && token.startsWith("\"")) {
                return ESCAPE.matcher(token.substring(1, token.length() - 1)).replaceAll(Json::unescape);
            }
            if (token.equals("null")) return null;
            if (token.equals("true") || token.equals("false")) return Boolean.valueOf(token);
            if (!token.matches("-?\\d+")) return Double.valueOf(token);
            BigInteger whole = new BigInteger(token);
            return whole.bitLength() < Long.SIZE ? (Object) whole.longValue() : whole;
        }

        private static String unescape(MatchResult escape) {
            if (escape.group(1) == null) {
                return Matcher.quoteReplacement(escape.group(2).equals("/") ? "/" : escape.group().translateEscapes());
            }
            return Matcher.quoteReplacement("" + (char) Integer.parseInt(escape.group(1), 16));
        }

        private static void expect(boolean condition) {
            if (!condition) throw new IllegalArgumentException("this is not JSON");
        }
    }
}
