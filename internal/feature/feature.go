// Package feature tells which builds can read a protobuf message.
//
// A feature is a field or an enum value that baseline.txt lacks, and has that field's or value's full
// name. Features are found by comparing this build's descriptors with that list, so adding one
// takes no declaration. Package cluster decides when one may be used; see docs/adr/0080-features.md.
//
// All functions are safe for concurrent use, and none blocks.
package feature

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// baseline has the sorted names that every build knows. It is older than version 0.1, and never changes.
//
//go:embed baseline.txt
var baseline string

var known = sync.OnceValue(func() []string { return Missing(declared(), strings.Fields(baseline)) })

// Known returns the sorted features of this build. The caller must not modify them.
func Known() []string { return known() }

// declared returns the sorted names of the fields and enum values in Covey's own files.
func declared() (names []string) {
	for file := range protoregistry.GlobalFiles.RangeFiles {
		if strings.HasPrefix(string(file.Package()), "covey.") {
			names = appendDeclared(names, file.Messages(), file.Enums())
		}
	}
	slices.Sort(names)
	return names
}

func appendDeclared(names []string, messages protoreflect.MessageDescriptors, enums protoreflect.EnumDescriptors) []string {
	for i := range enums.Len() {
		values := enums.Get(i).Values()
		for j := range values.Len() {
			names = append(names, string(values.Get(j).FullName()))
		}
	}
	for i := range messages.Len() {
		m := messages.Get(i)
		if m.IsMapEntry() {
			continue
		}
		for j := range m.Fields().Len() {
			names = append(names, string(m.Fields().Get(j).FullName()))
		}
		names = appendDeclared(names, m.Messages(), m.Enums())
	}
	return names
}

// Missing returns the names in want that have lacks. have must be sorted.
func Missing(want, have []string) (missing []string) {
	for _, name := range want {
		if _, ok := slices.BinarySearch(have, name); !ok {
			missing = append(missing, name)
		}
	}
	return missing
}

// Used returns the sorted features that m sets, at any depth. It does not look into bytes.
func Used(m proto.Message) []string { return own().used(m) }

// Possible reports whether any message of m's type could use a feature.
func Possible(m proto.Message) bool { return len(own().fieldsOf(m.ProtoReflect().Descriptor())) > 0 }

var own = sync.OnceValue(func() *finder { return &finder{features: Known()} })

// finder looks only into the fields that can lead to a feature, because every event passes it.
type finder struct {
	features []string // sorted
	// fields and nested cache fieldsOf and nestedOf by message descriptor.
	fields, nested sync.Map
}

func (f *finder) used(m proto.Message) []string {
	names := f.collect(nil, m.ProtoReflect())
	slices.Sort(names)
	return names
}

// collect adds the features that m sets to names.
func (f *finder) collect(names []string, m protoreflect.Message) []string {
	add := func(name protoreflect.FullName) {
		if f.has(name) && !slices.Contains(names, string(name)) {
			names = append(names, string(name))
		}
	}
	for _, field := range f.fieldsOf(m.Descriptor()) {
		if !m.Has(field) {
			continue
		}
		add(field.FullName())
		_ = eachValue(field, m.Get(field), func(field protoreflect.FieldDescriptor, v protoreflect.Value) error { // never fails
			switch field.Kind() {
			case protoreflect.MessageKind:
				names = f.collect(names, v.Message())
			case protoreflect.EnumKind:
				if value := field.Enum().Values().ByNumber(v.Enum()); value != nil { // Check reports the others
					add(value.FullName())
				}
			}
			return nil
		})
	}
	return names
}

func (f *finder) has(name protoreflect.FullName) bool {
	_, found := slices.BinarySearch(f.features, string(name))
	return found
}

// fieldsOf returns the fields of a message that are features, or can hold one.
func (f *finder) fieldsOf(m protoreflect.MessageDescriptor) (fields []protoreflect.FieldDescriptor) {
	if cached, ok := f.fields.Load(m); ok {
		return cached.([]protoreflect.FieldDescriptor)
	}
	for i := range m.Fields().Len() {
		if field := m.Fields().Get(i); f.reaches(field, map[protoreflect.FullName]bool{}) {
			fields = append(fields, field)
		}
	}
	f.fields.Store(m, fields)
	return fields
}

// reaches reports whether a field leads to a feature, other than through the messages that were seen.
func (f *finder) reaches(field protoreflect.FieldDescriptor, seen map[protoreflect.FullName]bool) bool {
	found := f.has(field.FullName())
	if enum := field.Enum(); enum != nil {
		for i := range enum.Values().Len() {
			found = found || f.has(enum.Values().Get(i).FullName())
		}
	}
	if m := field.Message(); m != nil && !seen[m.FullName()] {
		seen[m.FullName()] = true
		for i := range m.Fields().Len() {
			found = found || f.reaches(m.Fields().Get(i), seen)
		}
	}
	return found
}

// Check returns an error if m has a field or an enum value, at any depth, that this build does not know.
func Check(m proto.Message) error { return check(m.ProtoReflect()) }

func check(m protoreflect.Message) error {
	if len(m.GetUnknown()) > 0 {
		return fmt.Errorf("unknown field in %s", m.Descriptor().FullName())
	}
	// Every event passes here on every replica, and Range would also read each string and number.
	for _, field := range own().nestedOf(m.Descriptor()) {
		if !m.Has(field) {
			continue
		}
		if err := eachValue(field, m.Get(field), checkValue); err != nil {
			return err
		}
	}
	return nil
}

// nestedOf returns the fields of a message that hold messages or enum values.
func (f *finder) nestedOf(m protoreflect.MessageDescriptor) (fields []protoreflect.FieldDescriptor) {
	if cached, ok := f.nested.Load(m); ok {
		return cached.([]protoreflect.FieldDescriptor)
	}
	for i := range m.Fields().Len() {
		field := m.Fields().Get(i)
		value := field
		if field.IsMap() {
			value = field.MapValue()
		}
		if value.Message() != nil || value.Enum() != nil {
			fields = append(fields, field)
		}
	}
	f.nested.Store(m, fields)
	return fields
}

func checkValue(field protoreflect.FieldDescriptor, v protoreflect.Value) error {
	switch field.Kind() {
	case protoreflect.MessageKind:
		return check(v.Message())
	case protoreflect.EnumKind:
		if field.Enum().Values().ByNumber(v.Enum()) == nil {
			return fmt.Errorf("unknown value %d in %s", v.Enum(), field.FullName())
		}
	}
	return nil
}

// eachValue visits a field's value, or those of its list or map, until the first error.
func eachValue(field protoreflect.FieldDescriptor, v protoreflect.Value, visit func(protoreflect.FieldDescriptor, protoreflect.Value) error) error {
	switch {
	case field.IsMap():
		var err error
		v.Map().Range(func(_ protoreflect.MapKey, v protoreflect.Value) bool {
			err = visit(field.MapValue(), v)
			return err == nil
		})
		return err
	case field.IsList():
		for i := range v.List().Len() {
			if err := visit(field, v.List().Get(i)); err != nil {
				return err
			}
		}
		return nil
	}
	return visit(field, v)
}
