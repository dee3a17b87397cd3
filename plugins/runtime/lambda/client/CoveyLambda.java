import java.io.*;
import java.lang.reflect.*;
import java.net.HttpURLConnection;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.util.*;

/**
 * Covey's runtime interface client for Java, used when AWS's is absent. It reaches AWS's
 * interfaces by reflection, so it compiles with nothing but the JDK.
 */
public final class CoveyLambda {
    private static final String AWS = "com.amazonaws.services.lambda.runtime.";
    /** The events whose JSON has other names than their classes, such as Records. AWS's client goes by the declared type. */
    private static final String RENAMED = "com\\.amazonaws\\.services\\..*\\.(S3EventNotification|(CloudFormationCustomResource|CloudFront|CloudWatchLogs"
        + "|CodeCommit|Connect|Dynamodb(TimeWindow)?|Kinesis(TimeWindow)?|S3|Scheduled|SecretsManagerRotation|SNS|SQS)Event)";
    private static final String API = "http://" + System.getenv("AWS_LAMBDA_RUNTIME_API") + "/2018-06-01/runtime/";
    private static final List<String> LEVELS = List.of("TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL");
    private static final ClassLoader LOADER = ClassLoader.getSystemClassLoader();

    private final Class<?> type;
    private final Method method;
    private final Object instance;
    private Class<?> custom; // the interface CustomPojoSerializer
    private Object serializer; // the package's implementation of it, or null

    public static void main(String[] args) throws IOException {
        CoveyLambda client;
        try {
            client = new CoveyLambda(args[0]);
        } catch (Throwable e) {
            report("init", e);
            System.exit(1);
            return;
        }
        for (int n = Integer.parseInt(System.getenv().getOrDefault("AWS_LAMBDA_MAX_CONCURRENCY", "1")); n > 1; n--) {
            new Thread(client::serve).start();
        }
        client.serve();
    }

    /** Loads CLASS or CLASS::METHOD. Of several overloads, the one with the most parameters wins. */
    private CoveyLambda(String handler) throws ReflectiveOperationException {
        String[] parts = handler.split("::", 2);
        String name = parts.length == 2 ? parts[1] : "handleRequest";
        type = Class.forName(parts[0], true, LOADER);
        Method best = null;
        for (Method m : type.getMethods()) {
            if (m.getName().equals(name) && (best == null || rank(m) > rank(best))) best = m;
        }
        if (best == null) throw new NoSuchMethodException(parts[0] + " has no public method " + name);
        method = best;
        method.setAccessible(true);
        instance = Modifier.isStatic(method.getModifiers()) ? null : CoveyBeans.open(type.getDeclaredConstructor()).newInstance();
        if (LOADER.getResource("META-INF/services/" + AWS + "CustomPojoSerializer") != null) {
            custom = Class.forName(AWS + "CustomPojoSerializer");
            serializer = ServiceLoader.load(custom).findFirst().orElse(null);
        }
        String returned = CoveyBeans.resolve(method.getGenericReturnType(), type).getTypeName();
        if (serializer == null && returned.matches(RENAMED)) {
            throw new UnsupportedOperationException("the handler returns " + returned + ", whose fields only AWS's client names as Lambda does; "
                + "add aws-lambda-java-runtime-interface-client to the package, or return another type");
        }
    }

    private static int rank(Method m) {
        Class<?>[] all = m.getParameterTypes();
        boolean context = all.length > 0 && all[all.length - 1].getName().equals(AWS + "Context");
        return (m.isBridge() || all.length > 3 ? 0 : 8) + 2 * all.length + (context ? 1 : 0);
    }

    private void serve() {
        try {
            while (true) {
                HttpURLConnection call = connect("invocation/next");
                byte[] event = drain(call.getInputStream());
                String path = "invocation/" + call.getHeaderField("Lambda-Runtime-Aws-Request-Id");
                System.setProperty("com.amazonaws.xray.traceHeader", call.getHeaderField("Lambda-Runtime-Trace-Id"));
                byte[] result;
                try {
                    result = invoke(call, new ByteArrayInputStream(event));
                } catch (Throwable e) {
                    // After an error such as OutOfMemoryError, the next call gets a new process.
                    if (report(path, e) instanceof VirtualMachineError) System.exit(1);
                    continue;
                }
                post(path + "/response", result);
            }
        } catch (IOException e) {
            e.printStackTrace();
            System.exit(1);
        }
    }

    private byte[] invoke(HttpURLConnection call, InputStream in) throws Exception {
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        Class<?>[] parameters = method.getParameterTypes();
        Object[] args = new Object[parameters.length];
        for (int i = 0; i < args.length; i++) {
            Type wanted = CoveyBeans.resolve(method.getGenericParameterTypes()[i], type);
            if (parameters[i].getName().equals(AWS + "Context")) args[i] = context(parameters[i], call);
            else if (parameters[i] == OutputStream.class) args[i] = out;
            else if (wanted == InputStream.class) args[i] = in;
            else if (serializer != null) args[i] = custom.getMethod("fromJson", InputStream.class, Type.class).invoke(serializer, in, wanted);
            else args[i] = CoveyBeans.bind(CoveyJson.parse(new String(in.readAllBytes(), StandardCharsets.UTF_8)), wanted, false);
        }
        Object result = method.invoke(instance, args);
        if (Arrays.asList(parameters).contains(OutputStream.class)) return out.toByteArray();
        if (serializer == null || result == null) return CoveyJson.encode(result);
        custom.getMethod("toJson", Object.class, OutputStream.class, Type.class)
            .invoke(serializer, result, out, CoveyBeans.resolve(method.getGenericReturnType(), type));
        return out.toByteArray();
    }

    private static Object context(Class<?> type, HttpURLConnection call) {
        String id = call.getHeaderField("Lambda-Runtime-Aws-Request-Id");
        long deadline = Long.parseLong(call.getHeaderField("Lambda-Runtime-Deadline-Ms"));
        return implement(type, (self, m, args) -> {
            switch (m.getName()) {
                case "getAwsRequestId": return id;
                case "getInvokedFunctionArn": return call.getHeaderField("Lambda-Runtime-Invoked-Function-Arn");
                case "getXrayTraceId": return call.getHeaderField("Lambda-Runtime-Trace-Id");
                case "getFunctionName": return System.getenv("AWS_LAMBDA_FUNCTION_NAME");
                case "getFunctionVersion": return System.getenv("AWS_LAMBDA_FUNCTION_VERSION");
                case "getLogGroupName": return System.getenv("AWS_LAMBDA_LOG_GROUP_NAME");
                case "getLogStreamName": return System.getenv("AWS_LAMBDA_LOG_STREAM_NAME");
                case "getMemoryLimitInMB": return Integer.valueOf(System.getenv("AWS_LAMBDA_FUNCTION_MEMORY_SIZE"));
                case "getRemainingTimeInMillis": return (int) Math.max(0, deadline - System.currentTimeMillis());
                case "getLogger": return implement(m.getReturnType(), (logger, log, line) -> log(id, line));
                case "getIdentity": return implement(m.getReturnType(), (identity, getter, none) -> "");
                case "getClientContext":
                    String text = call.getHeaderField("Lambda-Runtime-Client-Context");
                    return text == null ? null : view(m.getReturnType(), CoveyJson.parse(text));
                default: return null;
            }
        });
    }

    /** Presents a JSON object as an interface of getters. */
    private static Object view(Class<?> type, Object json) {
        if (json == null || !type.getName().startsWith(AWS)) return json;
        return implement(type, (self, m, args) -> {
            String key = m.getName().replace("Environment", "Env").substring(3).replaceAll("(?<=.)([A-Z])", "_$1");
            return view(m.getReturnType(), ((Map<?, ?>) json).get(key.toLowerCase(Locale.ROOT)));
        });
    }

    private static Object implement(Class<?> type, InvocationHandler handler) {
        return Proxy.newProxyInstance(LOADER, new Class<?>[] {type}, (self, m, args) -> {
            if (m.getDeclaringClass() != Object.class) return handler.invoke(self, m, args);
            return m.getName().equals("equals") ? self == args[0] : m.invoke(handler);
        });
    }

    /** Implements LambdaLogger.log, whose arguments are a message and an optional level. */
    private static Object log(String id, Object[] args) throws Exception {
        String message = args[0] instanceof byte[] ? new String((byte[]) args[0], StandardCharsets.UTF_8) : String.valueOf(args[0]);
        int level = args.length > 1 ? LEVELS.indexOf(String.valueOf(args[1])) : -1;
        if (level >= 0 && level < LEVELS.indexOf(System.getenv().getOrDefault("AWS_LAMBDA_LOG_LEVEL", ""))) return null;
        message = message.stripTrailing();
        if ("JSON".equalsIgnoreCase(System.getenv("AWS_LAMBDA_LOG_FORMAT"))) {
            message = new String(CoveyJson.encode(Map.of("timestamp", Instant.now(), "AWSRequestId", id,
                "level", level < 0 ? "INFO" : LEVELS.get(level), "message", message)), StandardCharsets.UTF_8);
        }
        System.out.println(message);
        return null;
    }

    /** Sends an error to the node, and returns it without the wrappers that reflection adds. */
    private static Throwable report(String path, Throwable e) throws IOException {
        while ((e instanceof InvocationTargetException || e instanceof ExceptionInInitializerError) && e.getCause() != null) e = e.getCause();
        String message = Objects.toString(e.getMessage(), e.getClass().getName());
        if (e instanceof NoClassDefFoundError && message.startsWith(AWS.replace('.', '/')) && !message.contains("/events/")) {
            message += "; add aws-lambda-java-core to the package or a layer";
        }
        StringWriter trace = new StringWriter();
        e.printStackTrace(new PrintWriter(trace));
        post(path + "/error", CoveyJson.encode(Map.of("errorType", e.getClass().getName(), "errorMessage", message,
            "stackTrace", trace.toString().lines().skip(1).filter(line -> !line.matches("\\s*at (Covey|java.base/.*\\.reflect\\.).*")).toArray())));
        return e;
    }

    private static HttpURLConnection connect(String path) throws IOException {
        return (HttpURLConnection) URI.create(API + path).toURL().openConnection(java.net.Proxy.NO_PROXY);
    }

    private static void post(String path, byte[] body) throws IOException {
        HttpURLConnection c = connect(path);
        c.setDoOutput(true);
        c.setRequestProperty("Content-Type", "application/json");
        try {
            c.getOutputStream().write(body);
            drain(c.getInputStream());
        } catch (IOException e) {
            c.disconnect(); // If the node refuses a response, it fails the call itself.
        }
    }

    private static byte[] drain(InputStream in) throws IOException {
        try (in) {
            return in.readAllBytes();
        }
    }
}
