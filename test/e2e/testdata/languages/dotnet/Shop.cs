global using System;
global using System.IO;
using System.Net.Http;
using System.Text.Json;
using System.Threading.Tasks;
using Amazon.Lambda.Core;

[assembly: LambdaSerializer(typeof(Shop.Serializer))]

namespace Shop;

public class Serializer : ILambdaSerializer
{
    T ILambdaSerializer.Deserialize<T>(Stream from) => JsonSerializer.Deserialize<T>(from);
    void ILambdaSerializer.Serialize<T>(T value, Stream to) => JsonSerializer.Serialize(to, value);
}

public record Order(int Count, bool InTime);

public class Orders
{
    public async Task<Order> Double(Order order, ILambdaContext context)
    {
        await Task.Yield();
        if (order == null) throw new InvalidOperationException("no order");
        context.Logger.LogWarning("dotnet in {Name}", context.FunctionName);
        return new Order(2 * order.Count, context.RemainingTime > TimeSpan.Zero);
    }

    // An executable assembly polls the Runtime API itself.
    static async Task Main()
    {
        var api = new HttpClient { BaseAddress = new Uri($"http://{Environment.GetEnvironmentVariable("AWS_LAMBDA_RUNTIME_API")}/2018-06-01/runtime/invocation/") };
        while (true)
        {
            var id = string.Concat((await api.GetAsync("next")).Headers.GetValues("Lambda-Runtime-Aws-Request-Id"));
            await api.PostAsync(id + "/response", new StringContent("from Main"));
        }
    }
}
