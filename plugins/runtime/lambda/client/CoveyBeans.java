import java.lang.reflect.*;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.time.*;
import java.util.*;
import java.util.concurrent.ConcurrentHashMap;

/** Converts between parsed JSON and a handler's types, by the conventions of AWS's serializer. */
final class CoveyBeans {
    private static final String EVENTS = "com.amazonaws.services.";
    private static final Map<Class<?>, Map<String, Member>> READERS = new ConcurrentHashMap<>(), WRITERS = new ConcurrentHashMap<>();

    /** Converts json to a type. Within AWS's event classes, event is true and dates count seconds. */
    static Object bind(Object json, Type type, boolean event) throws ReflectiveOperationException {
        Class<?> c = raw(type);
        if (c == Optional.class) return Optional.ofNullable(bind(json, argument(type, Optional.class, 0), event));
        if (json == null) return zero(c);
        if (c == Object.class || c == Number.class) {
            if (json instanceof BigDecimal) return ((Number) json).doubleValue();
            if (json instanceof BigInteger && ((BigInteger) json).bitLength() < 32) return ((Number) json).intValue();
            if (json instanceof BigInteger && ((BigInteger) json).bitLength() < 64) return ((Number) json).longValue();
            if (!(json instanceof Map || json instanceof List)) return json;
            c = json.getClass();
        }
        if (json instanceof String && (c == byte[].class || c == ByteBuffer.class)) {
            byte[] bytes = Base64.getMimeDecoder().decode((String) json);
            return c == byte[].class ? bytes : ByteBuffer.wrap(bytes);
        }
        if (c.isArray() || Iterable.class.isAssignableFrom(c)) return bindList(json instanceof List ? (List<?>) json : List.of(json), type, c, event);
        if (json instanceof List && ((List<?>) json).size() <= 1) return bind(((List<?>) json).isEmpty() ? null : ((List<?>) json).get(0), type, event);
        if (json instanceof Map && Map.class.isAssignableFrom(c)) {
            Map<Object, Object> map = create(c, LinkedHashMap.class, TreeMap.class, ConcurrentHashMap.class);
            Type key = argument(type, Map.class, 0), value = argument(type, Map.class, 1);
            for (Map.Entry<?, ?> e : ((Map<?, ?>) json).entrySet()) map.put(bind(e.getKey(), key, event), bind(e.getValue(), value, event));
            return map;
        }
        if (json instanceof Map && !isValue(c)) return bindObject((Map<?, ?>) json, type, c);
        if (json instanceof Map || json instanceof List) throw mismatch(json instanceof Map ? "an object" : "an array", c);
        return bindScalar(json, c, event);
    }

    private static Object bindList(List<?> json, Type type, Class<?> c, boolean event) throws ReflectiveOperationException {
        if (c.isArray()) {
            Type element = type instanceof GenericArrayType ? ((GenericArrayType) type).getGenericComponentType() : c.getComponentType();
            Object array = Array.newInstance(c.getComponentType(), json.size());
            for (int i = 0; i < json.size(); i++) Array.set(array, i, bind(json.get(i), element, event));
            return array;
        }
        Collection<Object> all = create(c, ArrayList.class, LinkedHashSet.class, TreeSet.class, LinkedList.class);
        Type element = argument(type, Iterable.class, 0);
        for (Object item : json) all.add(bind(item, element, event));
        return all;
    }

    private static Object bindObject(Map<?, ?> json, Type type, Class<?> c) throws ReflectiveOperationException {
        if (Modifier.isAbstract(c.getModifiers())) throw mismatch("an object", c);
        if (isRecord(c)) {
            List<Field> fields = fields(c);
            Class<?>[] types = new Class<?>[fields.size()];
            Object[] values = new Object[types.length];
            for (int i = 0; i < types.length; i++) {
                types[i] = fields.get(i).getType();
                values[i] = bind(json.get(fields.get(i).getName()), resolve(fields.get(i).getGenericType(), type), false);
            }
            return open(c.getDeclaredConstructor(types)).newInstance(values);
        }
        // S3's event classes have neither default constructors nor setters.
        Constructor<?> shortest = Collections.min(Arrays.asList(c.getDeclaredConstructors()), Comparator.comparingInt(Constructor::getParameterCount));
        Object bean = open(shortest).newInstance(Arrays.stream(shortest.getParameterTypes()).map(CoveyBeans::zero).toArray());
        boolean event = isEvent(c);
        Map<String, Member> writers = WRITERS.computeIfAbsent(c, CoveyBeans::writers);
        for (Map.Entry<?, ?> e : json.entrySet()) {
            Member m = writers.get(event ? fold((String) e.getKey()) : e.getKey());
            if (m instanceof Field) ((Field) m).set(bean, bind(e.getValue(), resolve(((Field) m).getGenericType(), type), event));
            if (m instanceof Method) ((Method) m).invoke(bean, bind(e.getValue(), resolve(((Method) m).getGenericParameterTypes()[0], type), event));
        }
        return bean;
    }

    private static Object bindScalar(Object json, Class<?> c, boolean event) throws ReflectiveOperationException {
        String text = json.toString();
        if (c.isAssignableFrom(String.class)) return text;
        if (text.isEmpty()) return zero(c);
        if (c.isPrimitive()) c = zero(c).getClass();
        if (c == Boolean.class && text.matches("(?i)true|false|0|1")) return text.equalsIgnoreCase("true") || text.equals("1");
        if (c == Character.class && text.length() == 1) return text.charAt(0);
        if (c == UUID.class) return UUID.fromString(text);
        if (c.isEnum()) return Arrays.stream(c.getEnumConstants()).filter(e -> ((Enum<?>) e).name().equals(text)).findAny().orElse(null);
        if (json instanceof Number && (c == Date.class || c == Instant.class)) {
            long millis = new BigDecimal(text).movePointRight(event || c == Instant.class ? 3 : 0).longValue();
            return c == Date.class ? new Date(millis) : Instant.ofEpochMilli(millis);
        }
        if (c == Date.class) return Date.from(OffsetDateTime.parse(text.length() == 10 ? text + "T00:00Z" : text).toInstant());
        if (json instanceof BigDecimal && (c == Integer.class || c == Long.class)) return bindScalar(((Number) json).longValue(), c, event);
        for (Class<?> parameter : List.of(CharSequence.class, String.class)) {
            try {
                return c.getMethod("parse", parameter).invoke(null, text); // java.time and Joda-Time
            } catch (NoSuchMethodException e) {
                continue;
            }
        }
        for (Constructor<?> k : c.getConstructors()) { // numbers, URI and the like
            if (c != Boolean.class && Arrays.equals(k.getParameterTypes(), new Class<?>[] {String.class})) return k.newInstance(text);
        }
        throw mismatch(json instanceof String ? "a string" : text, c);
    }

    /** Returns null, a Boolean, a finite Number, a String, a Map or an array that stands for value. */
    static Object simplify(Object value) {
        if (value instanceof Double || value instanceof Float) return Double.isFinite(((Number) value).doubleValue()) ? value : value.toString();
        if (value == null || value instanceof Boolean || value instanceof Number || value instanceof Map) return value;
        if (value instanceof Optional) return simplify(((Optional<?>) value).orElse(null));
        if (value instanceof Enum) return ((Enum<?>) value).name();
        if (value instanceof Date) return ((Date) value).getTime();
        if (value instanceof byte[]) return Base64.getEncoder().encodeToString((byte[]) value);
        if (value instanceof ByteBuffer) return new String(Base64.getEncoder().encode(((ByteBuffer) value).duplicate()).array());
        if (value instanceof Collection) return ((Collection<?>) value).toArray();
        if (value.getClass().isArray()) return value;
        if (isValue(value.getClass()) && value.getClass() != Object.class) return value.toString();
        Map<String, Object> properties = new LinkedHashMap<>();
        READERS.computeIfAbsent(value.getClass(), CoveyBeans::readers).forEach((name, m) -> {
            try {
                properties.put(name, m instanceof Field ? ((Field) m).get(value) : ((Method) m).invoke(value));
            } catch (ReflectiveOperationException e) {
                throw new IllegalStateException("cannot read " + m, e);
            }
        });
        return properties;
    }

    /** Returns the public fields and getters of a class by property name, in the order of its fields. */
    private static Map<String, Member> readers(Class<?> c) {
        Map<String, Member> all = new LinkedHashMap<>();
        for (Field f : fields(c)) all.put(f.getName(), Modifier.isPublic(f.getModifiers()) || isRecord(c) ? open(f) : null);
        for (Method m : c.getMethods()) {
            String name = property(m, m.getName().startsWith("is") && (m.getReturnType() == boolean.class || m.getReturnType() == Boolean.class) ? "is" : "get", 0);
            if (name != null && m.getReturnType() != void.class) all.put(name, open(m));
        }
        all.values().removeIf(Objects::isNull);
        return all;
    }

    /** Returns the fields and setters of a class by property name. A setter overrides a field. */
    private static Map<String, Member> writers(Class<?> c) {
        Map<String, Member> all = new HashMap<>();
        for (Field f : fields(c)) all.put(isEvent(c) ? fold(f.getName()) : f.getName(), open(f));
        for (Method m : c.getMethods()) {
            String name = property(m, "set", 1);
            if (name == null) continue;
            if (isEvent(c)) name = fold(name);
            Member old = all.get(name);
            if (!(old instanceof Method) || ((Method) old).isBridge() || m.getParameterTypes()[0] == String.class) all.put(name, open(m));
        }
        return all;
    }

    /** Returns the property of an accessor, such as size for getSize and URL for getURL, or null. */
    private static String property(Method m, String prefix, int parameters) {
        if (!m.getName().startsWith(prefix) || m.getName().equals(prefix) || m.getParameterCount() != parameters
            || Modifier.isStatic(m.getModifiers()) || isValue(m.getDeclaringClass())) return null;
        String name = m.getName().substring(prefix.length());
        return name.length() > 1 && Character.isUpperCase(name.charAt(1)) ? name : Character.toLowerCase(name.charAt(0)) + name.substring(1);
    }

    private static List<Field> fields(Class<?> c) {
        if (c == null || isValue(c)) return new ArrayList<>();
        List<Field> all = fields(c.getSuperclass());
        for (Field f : c.getDeclaredFields()) {
            if ((f.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) == 0 && !f.isSynthetic()) all.add(f);
        }
        return all;
    }

    /** Replaces the type variables in type with the arguments that owner or its ancestors give them. */
    static Type resolve(Type type, Type owner) {
        if (type instanceof WildcardType) return resolve(((WildcardType) type).getUpperBounds()[0], owner);
        if (type instanceof TypeVariable) {
            GenericDeclaration declarer = ((TypeVariable<?>) type).getGenericDeclaration();
            Type found = declarer instanceof Class ? argument(owner, (Class<?>) declarer, Arrays.asList(declarer.getTypeParameters()).indexOf(type)) : Object.class;
            return found == Object.class ? raw(type) : found;
        }
        if (!(type instanceof ParameterizedType)) return type;
        Type[] arguments = ((ParameterizedType) type).getActualTypeArguments().clone();
        for (int i = 0; i < arguments.length; i++) arguments[i] = resolve(arguments[i], owner);
        return new ParameterizedType() {
            public Type[] getActualTypeArguments() { return arguments; }
            public Type getRawType() { return raw(type); }
            public Type getOwnerType() { return ((ParameterizedType) type).getOwnerType(); }
        };
    }

    /** Returns the type argument at index that type passes to its ancestor, or Object. */
    private static Type argument(Type type, Class<?> ancestor, int index) {
        Class<?> c = raw(type);
        if (c == ancestor) return type instanceof ParameterizedType ? ((ParameterizedType) type).getActualTypeArguments()[index] : Object.class;
        List<Type> parents = new ArrayList<>(Arrays.asList(c.getGenericInterfaces()));
        parents.add(c.getGenericSuperclass());
        for (Type parent : parents) {
            if (parent != null && ancestor.isAssignableFrom(raw(parent))) return argument(resolve(parent, type), ancestor, index);
        }
        return Object.class;
    }

    private static Class<?> raw(Type type) {
        if (type instanceof ParameterizedType) return raw(((ParameterizedType) type).getRawType());
        if (type instanceof TypeVariable) return raw(((TypeVariable<?>) type).getBounds()[0]);
        if (type instanceof GenericArrayType) return Array.newInstance(raw(((GenericArrayType) type).getGenericComponentType()), 0).getClass();
        return (Class<?>) type;
    }

    /** Instantiates the first of the candidates that is a c, or else c itself. */
    @SuppressWarnings("unchecked")
    private static <T> T create(Class<?> c, Class<?>... candidates) throws ReflectiveOperationException {
        return (T) Arrays.stream(candidates).filter(c::isAssignableFrom).findFirst().orElse(c).getConstructor().newInstance();
    }

    static <T extends AccessibleObject> T open(T member) {
        member.setAccessible(true);
        return member;
    }

    private static Object zero(Class<?> c) {
        return c.isPrimitive() ? Array.get(Array.newInstance(c, 1), 0) : null;
    }

    private static boolean isValue(Class<?> c) {
        return c.isPrimitive() || c.isEnum() || c.getName().startsWith("java.") || c.getName().startsWith("org.joda.time.");
    }

    private static boolean isRecord(Class<?> c) {
        return c.getSuperclass() != null && c.getSuperclass().getName().equals("java.lang.Record");
    }

    private static boolean isEvent(Class<?> c) {
        return c.getName().startsWith(EVENTS);
    }

    /** Events spell names such as Records, eventSourceARN and detail-type differently from their classes. */
    private static String fold(String name) {
        return name.replace("-", "").toLowerCase(Locale.ROOT);
    }

    private static RuntimeException mismatch(String found, Class<?> wanted) {
        return new IllegalArgumentException("the event has " + found + " where the handler expects " + wanted.getTypeName());
    }
}
