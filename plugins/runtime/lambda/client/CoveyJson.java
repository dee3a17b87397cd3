import java.lang.reflect.Array;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.util.*;

/** Reads and writes JSON. The JDK has no parser, and the package need not have one. */
final class CoveyJson {
    private final String text;
    private int at;

    private CoveyJson(String text) {
        this.text = text;
    }

    /** Returns maps, lists, strings, booleans, null, and numbers as BigInteger or BigDecimal. */
    static Object parse(String text) {
        CoveyJson parser = new CoveyJson(text);
        Object value = parser.value();
        if (parser.peek() >= 0) throw parser.invalid();
        return value;
    }

    static byte[] encode(Object value) {
        StringBuilder out = new StringBuilder();
        write(out, value);
        return out.toString().getBytes(StandardCharsets.UTF_8);
    }

    private Object value() {
        if (take('{')) {
            Map<String, Object> map = new LinkedHashMap<>();
            if (take('}')) return map;
            do {
                String key = string();
                expect(':');
                map.put(key, value());
            } while (take(','));
            expect('}');
            return map;
        }
        if (take('[')) {
            List<Object> list = new ArrayList<>();
            if (take(']')) return list;
            do list.add(value()); while (take(','));
            expect(']');
            return list;
        }
        if (peek() == '"') return string();
        int start = at;
        while (at < text.length() && ",]} \t\r\n".indexOf(text.charAt(at)) < 0) at++;
        String word = text.substring(start, at);
        if (word.equals("null")) return null;
        if (word.equals("true") || word.equals("false")) return Boolean.valueOf(word);
        try {
            return word.contains(".") || word.contains("e") || word.contains("E") ? new BigDecimal(word) : new BigInteger(word);
        } catch (NumberFormatException e) {
            at = start;
            throw invalid();
        }
    }

    private String string() {
        expect('"');
        StringBuilder out = new StringBuilder();
        try {
            for (char c; (c = text.charAt(at++)) != '"'; out.append(c)) {
                if (c != '\\') continue;
                c = text.charAt(at++);
                c = c == 'u' ? (char) Integer.parseInt(text, at, at += 4, 16) : "\"\\/\b\f\n\r\t".charAt("\"\\/bfnrt".indexOf(c));
            }
        } catch (IndexOutOfBoundsException | NumberFormatException e) {
            throw invalid();
        }
        return out.toString();
    }

    /** Skips white space and returns the next character, or -1 at the end. */
    private int peek() {
        while (at < text.length() && text.charAt(at) <= ' ') at++;
        return at < text.length() ? text.charAt(at) : -1;
    }

    private boolean take(char c) {
        boolean found = peek() == c;
        if (found) at++;
        return found;
    }

    private void expect(char c) {
        if (!take(c)) throw invalid();
    }

    private RuntimeException invalid() {
        return new IllegalArgumentException("the event is not valid JSON at character " + at);
    }

    private static void write(StringBuilder out, Object value) {
        value = CoveyBeans.simplify(value);
        if (value == null || value instanceof Boolean || value instanceof Number) {
            out.append(value);
        } else if (value instanceof String) {
            out.append('"');
            for (char c : ((String) value).toCharArray()) {
                int escape = "\"\\\b\f\n\r\t".indexOf(c);
                if (escape >= 0) out.append('\\').append("\"\\bfnrt".charAt(escape));
                else if (c < ' ') out.append(String.format("\\u%04X", (int) c));
                else out.append(c);
            }
            out.append('"');
        } else if (value instanceof Map) {
            int first = out.append('{').length();
            for (Map.Entry<?, ?> e : ((Map<?, ?>) value).entrySet()) {
                if (e.getValue() == null) continue; // as on AWS
                write(out.append(out.length() > first ? "," : ""), String.valueOf(e.getKey()));
                write(out.append(':'), e.getValue());
            }
            out.append('}');
        } else {
            out.append('[');
            for (int i = 0; i < Array.getLength(value); i++) write(out.append(i > 0 ? "," : ""), Array.get(value, i));
            out.append(']');
        }
    }
}
