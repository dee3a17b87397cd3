package setting

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// List holds the settings of one thing, such as a trigger, in the order they are documented.
type List []Setting

// Input supplies values from a command line, a YAML mapping or a JSON object.
type Input interface {
	// Has reports whether the input contains s.
	Has(s Setting) bool
	// Read stores the input's value in s.
	Read(s Setting) error
	// Spell returns the name of s as the user wrote it, for error messages.
	Spell(s Setting) string
}

// Find returns the setting with the given name.
func (l List) Find(name string) (Setting, bool) {
	for _, s := range l {
		if s.Name == name {
			return s, true
		}
	}
	return Setting{}, false
}

// Under returns the settings of a nested mapping, by their keys in it.
func (l List) Under(key string) (nested List) {
	for _, s := range l {
		if name, ok := strings.CutPrefix(s.Name, key+"."); ok {
			s.Name = name
			nested = append(nested, s)
		}
	}
	return nested
}

// Union joins lists and keeps one setting of each name. It drops defaults that differ
// between the lists.
func Union(lists ...List) List {
	var all List
	for _, s := range slices.Concat(lists...) {
		i := slices.IndexFunc(all, func(other Setting) bool { return other.Name == s.Name })
		if i < 0 {
			all = append(all, s)
		} else if all[i].Default != s.Default {
			all[i].Default = ""
		}
	}
	return all
}

// Read reads and validates the settings that in contains. It reports all problems at once.
func (l List) Read(in Input) error {
	var errs []error
	for _, s := range l {
		if !in.Has(s) {
			continue
		}
		err := in.Read(s)
		if err == nil {
			err = s.Check()
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", in.Spell(s), err))
		}
	}
	return errors.Join(errs...)
}

// SetDefaults gives each setting that is not set its default. It panics if a declared
// default cannot be parsed.
func (l List) SetDefaults() {
	for _, s := range l {
		if s.Default == "" || s.IsSet() {
			continue
		}
		if err := s.Set(s.Default); err != nil {
			panic(fmt.Sprintf("default of setting %s: %v", s.Name, err))
		}
	}
}

// Struct is an Input backed by a struct of the HTTP API. It matches settings to fields by
// their JSON names.
type Struct map[string]reflect.Value

// StructOf wraps a pointer to a struct.
func StructOf(pointer any) Struct {
	v := reflect.ValueOf(pointer).Elem()
	fields := Struct{}
	for i := range v.NumField() {
		name, _, _ := strings.Cut(v.Type().Field(i).Tag.Get("json"), ",")
		fields[name] = v.Field(i)
	}
	return fields
}

// Has implements Input. A zero field and a JSON null count as absent.
func (in Struct) Has(s Setting) bool {
	field, ok := in[s.Field()]
	present := ok && !field.IsZero()
	return present && (s.Type() != "json" || string(field.Bytes()) != "null")
}

// Read implements Input.
func (in Struct) Read(s Setting) error {
	field := in[s.Field()]
	switch s.Value.(type) {
	case Text:
		return s.Set(field.String())
	case *JSON:
		return s.Set(string(field.Bytes()))
	}
	to := reflect.ValueOf(s.Value).Elem()
	to.Set(field.Convert(to.Type()))
	return nil
}

// Spell implements Input.
func (Struct) Spell(s Setting) string { return s.Field() }

// CopyTo copies the values that are set into the matching fields of a struct.
func (l List) CopyTo(pointer any) {
	fields := StructOf(pointer)
	for _, s := range l {
		if field, ok := fields[s.Field()]; ok && s.IsSet() {
			field.Set(reflect.ValueOf(s.Get()).Convert(field.Type()))
		}
	}
}

// Bind points the settings at the matching fields of a struct, and returns l.
func (l List) Bind(pointer any) List {
	fields := StructOf(pointer)
	for i, s := range l {
		field := fields[s.Field()].Addr()
		if _, isText := s.Value.(Text); !isText {
			field = field.Convert(reflect.TypeOf(s.Value))
		}
		l[i].Value = field.Interface()
	}
	return l
}
