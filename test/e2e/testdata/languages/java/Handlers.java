package shop;

import com.amazonaws.services.lambda.runtime.*;
import com.amazonaws.services.lambda.runtime.events.*;
import java.io.*;
import java.util.*;

public class Handlers {
    public enum Size { SMALL, LARGE }

    public static class Line {
        public Size size;
        private long cents;

        public long getCents() { return cents; }
        public void setCents(long cents) { this.cents = 2 * cents; }
    }

    public static class Order<T> {
        public List<T> lines;
        public Map<String, Object> extra;
        public String note;
    }

    public abstract static class Echo<T> implements RequestHandler<T, T> {
        public T handleRequest(T order, Context context) {
            if (order == null) throw new IllegalStateException("no order");
            context.getLogger().log("java in " + context.getFunctionName());
            return order;
        }
    }

    public static class Orders extends Echo<Order<Line>> {}

    public static class Streams implements RequestStreamHandler {
        public void handleRequest(InputStream in, OutputStream out, Context context) throws IOException {
            out.write((in.readAllBytes().length + " " + (context.getRemainingTimeInMillis() > 0)).getBytes());
        }
    }

    public static APIGatewayProxyResponseEvent upload(S3Event event) {
        var record = event.getRecords().get(0);
        return new APIGatewayProxyResponseEvent().withStatusCode(201).withIsBase64Encoded(false)
            .withBody(record.getS3().getObject().getUrlDecodedKey() + " " + record.getEventTime().getYear());
    }
}
