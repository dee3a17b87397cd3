package feature

import (
	"fmt"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// This file reads encoded messages, because every event passes here on every replica, and reflection is several times slower.

// Used returns the sorted features that m sets, at any depth. It does not look into bytes.
func Used(m proto.Message) []string { return own().inspect(m).used }

// Check returns an error if m has a field or an enum value, at any depth, that this build does not know.
func Check(m proto.Message) error { return own().inspect(m).err }

// Scan is Used and Check for an encoded message of the same type as like, which may be a nil pointer.
func Scan(like proto.Message, data []byte) (used []string, unknown error) {
	f := own().scan(like, data)
	return f.used, f.err
}

var own = sync.OnceValue(func() *finder { return &finder{features: Known()} })

// finder looks for some features.
type finder struct {
	features []string // sorted
	// layouts holds the *layout of each message descriptor that has been scanned.
	layouts sync.Map
}

// layout holds a message's fields by number.
type layout struct {
	name   protoreflect.FullName
	fields []field
}

// field says how to scan a field. Its desc is nil if the message has no such field.
type field struct {
	desc    protoreflect.FieldDescriptor
	wire    protowire.Type
	feature bool
	message *layout // nil unless it holds messages
	// values is nil unless it holds an enum. It has the name of each value that is a feature, and "" for the others.
	values map[protoreflect.EnumNumber]string
}

// findings is the result of a scan. err is the first fault.
type findings struct {
	used []string
	err  error
}

var buffers = sync.Pool{New: func() any { return new([]byte) }}

func (f *finder) inspect(m proto.Message) findings {
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)
	data, err := proto.MarshalOptions{}.MarshalAppend((*buffer)[:0], m)
	if err != nil {
		return findings{err: err}
	}
	*buffer = data
	return f.scan(m, data)
}

func (f *finder) scan(like proto.Message, data []byte) (found findings) {
	desc := like.ProtoReflect().Descriptor()
	l, ok := f.layouts.Load(desc)
	if !ok {
		l, _ = f.layouts.LoadOrStore(desc, f.layoutOf(desc, map[protoreflect.FullName]*layout{}))
	}
	found.message(l.(*layout), data, protowire.DefaultRecursionLimit)
	slices.Sort(found.used)
	return found
}

// layoutOf reuses the layouts that have been begun, because a message may contain itself.
func (f *finder) layoutOf(m protoreflect.MessageDescriptor, begun map[protoreflect.FullName]*layout) *layout {
	if l := begun[m.FullName()]; l != nil {
		return l
	}
	l := &layout{name: m.FullName()}
	begun[l.name] = l
	for i := range m.Fields().Len() {
		desc := m.Fields().Get(i)
		one := field{desc: desc, wire: wireType(desc.Kind()), feature: f.has(desc.FullName())}
		if desc.Message() != nil {
			one.message = f.layoutOf(desc.Message(), begun)
		}
		if desc.Enum() != nil {
			one.values = f.valuesOf(desc.Enum().Values())
		}
		l.fields = append(l.fields, make([]field, max(int(desc.Number())+1-len(l.fields), 0))...)
		l.fields[desc.Number()] = one
	}
	return l
}

func (f *finder) valuesOf(all protoreflect.EnumValueDescriptors) map[protoreflect.EnumNumber]string {
	values := map[protoreflect.EnumNumber]string{}
	for i := range all.Len() {
		v := all.Get(i)
		values[v.Number()] = ""
		if f.has(v.FullName()) {
			values[v.Number()] = string(v.FullName())
		}
	}
	return values
}

func (f *finder) has(name protoreflect.FullName) bool {
	_, found := slices.BinarySearch(f.features, string(name))
	return found
}

func wireType(k protoreflect.Kind) protowire.Type {
	switch k {
	case protoreflect.MessageKind, protoreflect.StringKind, protoreflect.BytesKind:
		return protowire.BytesType
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
		return protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		return protowire.Fixed64Type
	}
	return protowire.VarintType
}

// message scans a message that may have others nested up to depth.
func (f *findings) message(l *layout, data []byte, depth int) {
	for len(data) > 0 {
		number, wire, n := protowire.ConsumeTag(data)
		size := protowire.ConsumeFieldValue(number, wire, data[max(n, 0):])
		if n < 0 || size < 0 || depth == 0 {
			f.fail("malformed %s", l.name)
			return
		}
		value := data[n : n+size]
		data = data[n+size:]
		if int(number) >= len(l.fields) || !l.fields[number].accepts(wire) {
			f.fail("unknown field in %s", l.name)
			continue
		}
		one := &l.fields[number]
		if one.feature {
			f.use(string(one.desc.FullName()))
		}
		if wire == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		if one.message != nil {
			f.message(one.message, value, depth-1)
		} else if one.values != nil {
			f.enum(one, value)
		}
	}
}

// accepts reports whether the field exists, and can have a wire type. A list of numbers may be packed.
func (f *field) accepts(wire protowire.Type) bool {
	return f.desc != nil && (wire == f.wire || wire == protowire.BytesType && f.desc.IsList())
}

// enum scans one value of an enum, or a packed list of them.
func (f *findings) enum(one *field, data []byte) {
	for len(data) > 0 {
		v, n := protowire.ConsumeVarint(data)
		if n < 0 {
			f.fail("malformed %s", one.desc.FullName())
			return
		}
		data = data[n:]
		if name, known := one.values[protoreflect.EnumNumber(v)]; !known {
			f.fail("unknown value %d in %s", protoreflect.EnumNumber(v), one.desc.FullName())
		} else if name != "" {
			f.use(name)
		}
	}
}

func (f *findings) use(name string) {
	if !slices.Contains(f.used, name) {
		f.used = append(f.used, name)
	}
}

func (f *findings) fail(format string, args ...any) {
	if f.err == nil {
		f.err = fmt.Errorf(format, args...)
	}
}
