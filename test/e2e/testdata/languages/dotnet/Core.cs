// A stand-in for the parts of Amazon.Lambda.Core that the test uses. AWS publishes it only on NuGet.
namespace Amazon.Lambda.Core;

public interface ILambdaContext
{
    string FunctionName { get; }
    TimeSpan RemainingTime { get; }
    ILambdaLogger Logger { get; }
}

public interface ILambdaLogger
{
    void LogWarning(string message, params object[] args) { }
}

public interface ILambdaSerializer
{
    T Deserialize<T>(Stream from);
    void Serialize<T>(T value, Stream to);
}

public class LambdaSerializerAttribute(Type type) : Attribute
{
    public Type SerializerType => type;
}
