using System.Text.Json;

namespace Example;

/// <summary>Adds up an order. A handler of streams needs no packages, here or on AWS.</summary>
public class Function
{
    record Line(string Item, int Count, long Cents);

    record Order(List<Line> Lines);

    static readonly JsonSerializerOptions Json = new(JsonSerializerDefaults.Web);

    public async Task<Stream> Handle(Stream input)
    {
        var order = await JsonSerializer.DeserializeAsync<Order>(input, Json);
        var lines = order?.Lines ?? throw new ArgumentException("the order has no lines");
        Console.WriteLine($"adding {lines.Count} lines");
        return new MemoryStream(JsonSerializer.SerializeToUtf8Bytes(new { cents = lines.Sum(line => line.Count * line.Cents) }));
    }
}
