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
	"slices"
	"strings"
	"sync"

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
