// Package feature tells which builds can read a protobuf message.
//
// A feature is a field or an enum value that version 0.1 lacks, and has that field's or value's full
// name. Features are found by comparing this build's descriptors with baseline.txt, so adding one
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

// baseline has the sorted names that every build knows. It never changes.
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
func Used(m proto.Message) []string { return used(m, Known()) }

func used(m proto.Message, features []string) (names []string) {
	if len(features) == 0 {
		return nil
	}
	_ = walk(m.ProtoReflect(), func(name protoreflect.FullName) { // Check reports what is unknown
		if _, ok := slices.BinarySearch(features, string(name)); ok && !slices.Contains(names, string(name)) {
			names = append(names, string(name))
		}
	})
	slices.Sort(names)
	return names
}

// Check returns an error if m has a field or an enum value, at any depth, that this build does not know.
func Check(m proto.Message) error { return walk(m.ProtoReflect(), func(protoreflect.FullName) {}) }

// walk visits the fields that are set and their enum values, until it meets an unknown one.
func walk(m protoreflect.Message, visit func(protoreflect.FullName)) (err error) {
	if len(m.GetUnknown()) > 0 {
		return fmt.Errorf("unknown field in %s", m.Descriptor().FullName())
	}
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		visit(field.FullName())
		switch {
		case field.IsMap():
			v.Map().Range(func(_ protoreflect.MapKey, v protoreflect.Value) bool {
				err = walkValue(field.MapValue(), v, visit)
				return err == nil
			})
		case field.IsList():
			for i, list := 0, v.List(); i < list.Len() && err == nil; i++ {
				err = walkValue(field, list.Get(i), visit)
			}
		default:
			err = walkValue(field, v, visit)
		}
		return err == nil
	})
	return err
}

func walkValue(field protoreflect.FieldDescriptor, v protoreflect.Value, visit func(protoreflect.FullName)) error {
	switch field.Kind() {
	case protoreflect.MessageKind:
		return walk(v.Message(), visit)
	case protoreflect.EnumKind:
		value := field.Enum().Values().ByNumber(v.Enum())
		if value == nil {
			return fmt.Errorf("unknown value %d in %s", v.Enum(), field.FullName())
		}
		visit(value.FullName())
	}
	return nil
}
