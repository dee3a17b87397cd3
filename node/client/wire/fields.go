package wire

import (
	"maps"
	"reflect"
	"slices"
	"strings"
)

// HeaderFields carries the [Fields] of a request's body, as in "Grant=app,to;Blob=digest,size".
// Without it, a write replaces every setting.
const HeaderFields = "X-Covey-Fields"

// Fields lists the JSON fields that a client knows, by the name of their type. It lets a node
// tell a setting that the user has removed from one that is newer than the client.
type Fields map[string][]string

// FieldsOf returns the fields of a body's type, and of all types below it.
func FieldsOf(body any) Fields {
	f := Fields{}
	f.add(reflect.TypeOf(body))
	return f
}

// ParseFields is the inverse of [Fields.String]. It skips malformed parts.
func ParseFields(header string) Fields {
	f := Fields{}
	for part := range strings.SplitSeq(header, ";") {
		if name, list, ok := strings.Cut(part, "="); ok {
			f[name] = strings.Split(list, ",")
		}
	}
	return f
}

// String returns the value of [HeaderFields].
func (f Fields) String() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(f)) {
		parts = append(parts, name+"="+strings.Join(f[name], ","))
	}
	return strings.Join(parts, ";")
}

// KeepUnknown copies the settings that a client does not know from stored to in, at any depth.
// An element of a list has no name, so it keeps them only if the client has left it unchanged.
// Afterwards, in may share memory with stored.
func KeepUnknown[T any](known Fields, in *T, stored T) {
	*in = known.merge(reflect.ValueOf(*in), reflect.ValueOf(stored)).Interface().(T)
}

func (f Fields) add(t reflect.Type) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		f.add(t.Elem())
	case reflect.Struct:
		if _, seen := f[t.Name()]; seen || t.PkgPath() != reflect.TypeFor[Fields]().PkgPath() {
			return
		}
		f[t.Name()] = nil
		for i := range t.NumField() {
			field := t.Field(i)
			if !field.Anonymous {
				f[t.Name()] = append(f[t.Name()], jsonName(field))
			}
			f.add(field.Type)
		}
	}
}

// merge returns in with the unknown fields of stored. It modifies neither.
func (f Fields) merge(in, stored reflect.Value) reflect.Value {
	switch {
	case !stored.IsValid() || stored.IsZero():
		return in
	case in.Kind() == reflect.Struct:
		return f.mergeStruct(in, stored)
	case in.IsZero():
		return in
	case in.Kind() == reflect.Pointer:
		out := reflect.New(in.Type().Elem())
		out.Elem().Set(f.merge(in.Elem(), stored.Elem()))
		return out
	case in.Kind() == reflect.Map:
		out := reflect.MakeMap(in.Type())
		for _, key := range in.MapKeys() {
			out.SetMapIndex(key, f.merge(in.MapIndex(key), stored.MapIndex(key)))
		}
		return out
	case in.Kind() == reflect.Slice && f.lacksPartOf(in.Type()):
		return f.mergeList(in, stored)
	}
	return in
}

func (f Fields) mergeStruct(in, stored reflect.Value) reflect.Value {
	known, listed := f[in.Type().Name()]
	if !listed {
		return in
	}
	out := reflect.New(in.Type()).Elem()
	out.Set(in)
	for i := range in.NumField() {
		switch field := in.Type().Field(i); {
		case !field.IsExported():
		case field.Anonymous || slices.Contains(known, jsonName(field)):
			out.Field(i).Set(f.merge(in.Field(i), stored.Field(i)))
		case in.Field(i).IsZero():
			out.Field(i).Set(stored.Field(i))
		}
	}
	return out
}

// lacksPartOf reports whether the client lists t or a type below it with too few fields.
func (f Fields) lacksPartOf(t reflect.Type) bool {
	own := Fields{}
	own.add(t)
	for name, fields := range own {
		known, listed := f[name]
		if listed && slices.ContainsFunc(fields, func(field string) bool { return !slices.Contains(known, field) }) {
			return true
		}
	}
	return false
}

// maxMerged bounds the work for a list that has not been validated yet. Valid lists are shorter.
const maxMerged = 1000

func (f Fields) mergeList(in, stored reflect.Value) reflect.Value {
	out := reflect.MakeSlice(in.Type(), in.Len(), in.Len())
	reflect.Copy(out, in)
	taken := make([]bool, stored.Len()) // two elements may differ only in unknown fields
	for i := range min(in.Len(), maxMerged) {
		for j := range stored.Len() {
			old := stored.Index(j)
			if !taken[j] && reflect.DeepEqual(f.merge(in.Index(i), old).Interface(), old.Interface()) {
				out.Index(i).Set(old)
				taken[j] = true
				break
			}
		}
	}
	return out
}

func jsonName(field reflect.StructField) string {
	name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
	return name
}
