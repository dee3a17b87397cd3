// Covey's runtime interface client for .NET class libraries. It reaches Amazon.Lambda.Core,
// which the package brings, by reflection, so it compiles with nothing but the SDK.

using System;
using System.Collections.Generic;
using System.IO;
using System.Linq;
using System.Net.Http;
using System.Reflection;
using System.Runtime.Loader;
using System.Text.Json;
using System.Text.RegularExpressions;
using System.Threading;
using System.Threading.Tasks;

sealed class CoveyLambda
{
    const string Core = "Amazon.Lambda.Core.";
    const BindingFlags Direct = BindingFlags.DoNotWrapExceptions;
    static readonly string[] Levels = { "TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL" };
    static readonly HttpClient Api = new(new SocketsHttpHandler { UseProxy = false })
    {
        BaseAddress = new Uri($"http://{Env("AWS_LAMBDA_RUNTIME_API")}/2018-06-01/runtime/"),
        Timeout = Timeout.InfiniteTimeSpan,
    };

    readonly MethodInfo method;
    readonly object instance, serializer;
    readonly Type result; // what the method returns or its task yields

    static int Main(string[] args)
    {
        CoveyLambda client;
        try
        {
            client = new CoveyLambda(args[0]);
        }
        catch (Exception e)
        {
            Report("init", e);
            return 1;
        }
        for (var n = int.Parse(Env("AWS_LAMBDA_MAX_CONCURRENCY") ?? "1"); n > 1; n--) new Thread(client.Serve).Start();
        client.Serve();
        return 0;
    }

    // Loads ASSEMBLY::TYPE::METHOD.
    CoveyLambda(string handler)
    {
        var parts = handler.Split("::", StringSplitOptions.TrimEntries);
        if (parts.Length != 3) throw new ArgumentException($"the handler {handler} is not ASSEMBLY::TYPE::METHOD");
        AssemblyLoadContext.Default.Resolving += (context, name) => // for assemblies that deps.json does not list
        {
            var path = Path.Combine(Env("LAMBDA_TASK_ROOT"), name.Name + ".dll");
            return File.Exists(path) ? context.LoadFromAssemblyPath(path) : null;
        };
        var type = Assembly.Load(parts[0]).GetType(parts[1], throwOnError: true);
        method = type.GetMethods(BindingFlags.Public | BindingFlags.Instance | BindingFlags.Static | BindingFlags.FlattenHierarchy)
            .Where(m => m.Name == parts[2]).MaxBy(m => m.GetParameters().Length) ?? throw new MissingMethodException(parts[1], parts[2]);
        var awaiter = method.ReturnType.GetMethod("GetAwaiter")?.ReturnType;
        result = awaiter?.GetMethod("GetResult").ReturnType ?? method.ReturnType;
        // An attribute of the method overrides one of the assembly.
        var attribute = method.CustomAttributes.Concat(type.Assembly.CustomAttributes)
            .FirstOrDefault(a => a.AttributeType.FullName == Core + "LambdaSerializerAttribute");
        if (attribute != null) serializer = Create((Type)attribute.ConstructorArguments[0].Value);
        var typed = method.GetParameters().Select(p => p.ParameterType).Append(result)
            .FirstOrDefault(t => t != typeof(void) && !typeof(Stream).IsAssignableFrom(t) && t.FullName != Core + "ILambdaContext");
        if (typed != null && serializer == null)
            throw new InvalidOperationException($"the handler uses {typed}, so its method or assembly needs a LambdaSerializer attribute");
        if (!method.IsStatic) instance = Create(type);
    }

    void Serve()
    {
        while (true)
        {
            using var call = Api.Send(new HttpRequestMessage(HttpMethod.Get, "invocation/next")).EnsureSuccessStatusCode();
            var path = "invocation/" + Header(call, "Aws-Request-Id");
            Environment.SetEnvironmentVariable("_X_AMZN_TRACE_ID", Header(call, "Trace-Id"));
            byte[] response;
            try
            {
                response = Invoke(call);
            }
            catch (Exception e)
            {
                Report(path, e);
                continue;
            }
            Post(path + "/response", response);
        }
    }

    byte[] Invoke(HttpResponseMessage call)
    {
        var input = new MemoryStream();
        call.Content.ReadAsStream().CopyTo(input);
        input.Position = 0;
        var value = method.Invoke(instance, Direct, null, method.GetParameters().Select(p => p.ParameterType).Select(t =>
            t.FullName == Core + "ILambdaContext" ? Context(t, call) :
            typeof(Stream).IsAssignableFrom(t) ? input : Convert("Deserialize", t, input)).ToArray(), null);
        if (result != method.ReturnType)
        {
            var task = value as Task ?? (Task)value.GetType().GetMethod("AsTask").Invoke(value, null);
            task.GetAwaiter().GetResult();
            value = result == typeof(void) ? null : task.GetType().GetProperty("Result").GetValue(task);
        }
        var output = new MemoryStream();
        if (value is MemoryStream whole) return whole.ToArray(); // wherever the handler left its position
        if (value is Stream stream) using (stream) stream.CopyTo(output);
        else if (result != typeof(void) && serializer != null) Convert("Serialize", result, value, output);
        return output.ToArray();
    }

    object Convert(string name, Type type, params object[] args) =>
        serializer.GetType().GetInterface(Core + "ILambdaSerializer").GetMethod(name).MakeGenericMethod(type).Invoke(serializer, Direct, null, args, null);

    object Context(Type type, HttpResponseMessage call) => Proxy.Of(type, (m, _) => m.Name["get_".Length..] switch
    {
        "AwsRequestId" => Header(call, "Aws-Request-Id"),
        "InvokedFunctionArn" => Header(call, "Invoked-Function-Arn"),
        "TraceId" => Header(call, "Trace-Id"),
        "FunctionName" => Env("AWS_LAMBDA_FUNCTION_NAME"),
        "FunctionVersion" => Env("AWS_LAMBDA_FUNCTION_VERSION"),
        "LogGroupName" => Env("AWS_LAMBDA_LOG_GROUP_NAME"),
        "LogStreamName" => Env("AWS_LAMBDA_LOG_STREAM_NAME"),
        "MemoryLimitInMB" => int.Parse(Env("AWS_LAMBDA_FUNCTION_MEMORY_SIZE")),
        "RemainingTime" => DateTimeOffset.FromUnixTimeMilliseconds(long.Parse(Header(call, "Deadline-Ms"))) - DateTimeOffset.UtcNow,
        "Logger" => Proxy.Of(m.ReturnType, (log, args) => Log(Header(call, "Aws-Request-Id"), log, args)),
        "Identity" => Proxy.Of(m.ReturnType, (_, _) => null),
        "ClientContext" => View(m.ReturnType, JsonDocument.Parse(Header(call, "Client-Context") ?? "{}").RootElement),
        "Serializer" => serializer,
        _ => null,
    });

    // Presents a JSON object as an interface of properties.
    static object View(Type type, JsonElement json) => !type.FullName.StartsWith(Core) ? json.Deserialize(type) : Proxy.Of(type, (m, _) =>
    {
        var key = Regex.Replace(m.Name["get_".Length..].Replace("Environment", "Env"), "(?<=.)[A-Z]", "_$0").ToLowerInvariant();
        return json.TryGetProperty(key, out var value) ? View(m.ReturnType, value) : null;
    });

    // Implements every method of ILambdaLogger. The level is an argument or part of the name.
    static object Log(string id, MethodInfo m, object[] args)
    {
        var named = m.GetParameters().ToDictionary(p => p.Name, p => args[p.Position]);
        var name = (named.GetValueOrDefault("level")?.ToString() ?? m.Name["Log".Length..]).ToUpperInvariant().Replace("CRITICAL", "FATAL");
        var level = Array.FindIndex(Levels, name.StartsWith);
        if (level >= 0 && level < Array.IndexOf(Levels, Env("AWS_LAMBDA_LOG_LEVEL"))) return null;
        var message = (string)named.GetValueOrDefault("message") ?? "";
        if (named.GetValueOrDefault("args") is object[] { Length: > 0 } values)
        {
            var next = 0; // placeholders are {Name} or {0}, with an optional :format
            message = Regex.Replace(message, @"\{@?(\w+)(:[^{}]*)?\}", hole =>
            {
                var i = int.TryParse(hole.Groups[1].Value, out var position) ? position : next++;
                return i < values.Length ? string.Format("{0" + hole.Groups[2] + "}", values[i]) : hole.Value;
            });
        }
        message = $"{message}\n{named.GetValueOrDefault("exception")}".TrimEnd();
        if (!"JSON".Equals(Env("AWS_LAMBDA_LOG_FORMAT"), StringComparison.OrdinalIgnoreCase)) Console.WriteLine(message);
        else Console.WriteLine($"{{\"timestamp\":\"{DateTime.UtcNow:o}\",\"level\":\"{(level < 0 ? "INFO" : Levels[level])}\",\"requestId\":{Quote(id)},\"message\":{Quote(message)}}}");
        return null;
    }

    static void Report(string path, Exception e)
    {
        while (e is TypeInitializationException { InnerException: not null }) e = e.InnerException;
        var stack = e.ToString().Split('\n').Skip(1).Where(line => !Regex.IsMatch(line, @"^\s*at (CoveyLambda\.|System\.Reflection\.|InvokeStub_)"));
        Post(path + "/error", System.Text.Encoding.UTF8.GetBytes(
            $"{{\"errorType\":{Quote(e.GetType().Name)},\"errorMessage\":{Quote(e.Message)},\"stackTrace\":[{string.Join(',', stack.Select(Quote))}]}}"));
    }

    static void Post(string path, byte[] body)
    {
        var content = new ByteArrayContent(body) { Headers = { { "Content-Type", "application/json" } } };
        try
        {
            Api.Send(new HttpRequestMessage(HttpMethod.Post, path) { Content = content }).Dispose();
        }
        catch (HttpRequestException)
        {
            // The node closes the connection when a response is too large, and fails the call itself.
        }
    }

    // A package may turn off JsonSerializer's reflection, so this client does not rely on it for output.
    static string Quote(string text) => $"\"{JsonEncodedText.Encode(System.Text.Encoding.UTF8.GetBytes(text))}\"";

    static object Create(Type type) => Activator.CreateInstance(type, Direct | BindingFlags.Public | BindingFlags.Instance, null, null, null);

    static string Header(HttpResponseMessage call, string name) =>
        call.Headers.TryGetValues("Lambda-Runtime-" + name, out var values) ? values.First() : null;

    static string Env(string name) => Environment.GetEnvironmentVariable(name);
}

// Implements an interface that is known only at run time.
public class Proxy : DispatchProxy
{
    Func<MethodInfo, object[], object> handler;

    public static object Of(Type type, Func<MethodInfo, object[], object> handler)
    {
        var proxy = (Proxy)typeof(DispatchProxy).GetMethod("Create", Type.EmptyTypes).MakeGenericMethod(type, typeof(Proxy)).Invoke(null, null);
        proxy.handler = handler;
        return proxy;
    }

    protected override object Invoke(MethodInfo method, object[] args) => handler(method, args);
}
