package example;

import com.amazonaws.services.lambda.runtime.Context;
import com.amazonaws.services.lambda.runtime.RequestHandler;
import java.util.List;

/** Adds up an order. Nothing here is specific to Covey. */
public class Orders implements RequestHandler<Orders.Order, Orders.Total> {
    public record Line(String item, int count, long cents) {}

    public record Order(List<Line> lines) {}

    public record Total(long cents) {}

    @Override
    public Total handleRequest(Order order, Context context) {
        if (order.lines() == null) throw new IllegalArgumentException("the order has no lines");
        context.getLogger().log("adding " + order.lines().size() + " lines");
        return new Total(order.lines().stream().mapToLong(line -> line.count() * line.cents()).sum());
    }
}
