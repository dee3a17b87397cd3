package tasks

import (
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
)

// checkFields returns an error if values of a type have an unexported field, which JSON would drop without a word.
func checkFields(t reflect.Type) error { return checkFieldsOnce(t, map[reflect.Type]bool{}) }

func checkFieldsOnce(t reflect.Type, seen map[reflect.Type]bool) error {
	if seen[t] || encodesItself(reflect.PointerTo(t)) {
		return nil
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return checkFieldsOnce(t.Elem(), seen)
	case reflect.Struct:
		for field := range t.Fields() {
			if field.Tag.Get("json") == "-" || field.Name == "_" {
				continue
			}
			if !field.IsExported() && !field.Anonymous {
				return fmt.Errorf("the field %s of %v would not arrive; export it, or give it the tag `json:\"-\"`", field.Name, t)
			}
			if err := checkFieldsOnce(field.Type, seen); err != nil {
				return err
			}
		}
	default:
	}
	return nil
}

// encodesItself also holds for a generated protobuf message, whose unexported fields are only caches.
func encodesItself(t reflect.Type) bool {
	_, isMessage := t.MethodByName("ProtoReflect")
	return isMessage || t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}
