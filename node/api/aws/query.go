package aws

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// The query protocol has forms for requests and XML for responses. A field's query tag is
// the dotted path of its value, or of each element of a list. For a map, the names of an
// entry's key and value follow after commas.

// maxDepth limits the parts of a parameter's name. SNS uses eight.
const maxDepth = 10

// form is a tree of parameters, split at the dots in their names.
type form struct {
	value    string
	children map[string]*form
}

func decodeForm(text string, into any) error {
	if n := strings.Count(text, "&"); n > maxValues/maxDepth {
		return fmt.Errorf("it has %d parameters; the limit is %d", n, maxValues/maxDepth)
	}
	values, err := url.ParseQuery(text)
	if err != nil {
		return err
	}
	root := new(form)
	for name := range values {
		at := root
		for _, part := range strings.SplitN(name, ".", maxDepth) {
			if at.children == nil {
				at.children = map[string]*form{}
			}
			at.children[part] = cmp.Or(at.children[part], new(form))
			at = at.children[part]
		}
		at.value = values.Get(name)
	}
	return root.decode(reflect.ValueOf(into).Elem(), nil)
}

// find returns the parameter at a dotted path, or nil.
func (f *form) find(path string) *form {
	for part := range strings.SplitSeq(path, ".") {
		f = f.children[part]
		if f == nil {
			break
		}
	}
	return f
}

// elements returns the children in the order of their numbers. A single element may come
// without a number.
func (f *form) elements() (all []*form) {
	if f.value != "" || f.children["Value"] != nil {
		return []*form{f}
	}
	for _, key := range slices.SortedFunc(maps.Keys(f.children), func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) }) {
		all = append(all, f.children[key])
	}
	return all
}

func (f *form) decode(v reflect.Value, tag []string) (err error) {
	if f == nil {
		return nil
	}
	switch to := v.Addr().Interface().(type) {
	case *string:
		*to = f.value
	case *[]byte:
		*to, err = base64.StdEncoding.DecodeString(f.value)
	case *bool:
		*to, err = strconv.ParseBool(f.value)
	case **int64:
		*to = new(int64)
		**to, err = strconv.ParseInt(f.value, 10, 64)
	default:
		return f.decodeComposite(v, tag)
	}
	return err
}

func (f *form) decodeComposite(v reflect.Value, tag []string) error {
	switch v.Kind() {
	case reflect.Struct:
		for field, value := range v.Fields() {
			tag := strings.Split(field.Tag.Get("query"), ",")
			if err := f.find(tag[0]).decode(value, tag); err != nil {
				return fmt.Errorf("%s: %w", tag[0], err)
			}
		}
	case reflect.Slice:
		for i, e := range f.elements() {
			v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
			if err := e.decode(v.Index(i), nil); err != nil {
				return err
			}
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for _, e := range f.elements() {
			key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			if err := e.find(tag[1]).decode(key, nil); err != nil {
				return err
			}
			if err := e.find(tag[2]).decode(value, nil); err != nil {
				return err
			}
			v.SetMapIndex(key, value)
		}
	default:
		return fmt.Errorf("a form cannot hold a %s", v.Type())
	}
	return nil
}

// encodeXML writes v as the elements that tag names. It omits empty values.
func encodeXML(b *bytes.Buffer, v reflect.Value, tag ...string) {
	within := func(name string, content func()) {
		b.WriteString("<" + name + ">")
		content()
		b.WriteString("</" + name + ">")
	}
	outer, inner, nested := strings.Cut(tag[0], ".")
	switch v = reflect.Indirect(v); {
	case nested:
		within(outer, func() { encodeXML(b, v, append([]string{inner}, tag[1:]...)...) })
	case !v.IsValid(), v.Kind() == reflect.String && v.Len() == 0:
	case v.Type() == reflect.TypeFor[[]byte]():
		encodeXML(b, reflect.ValueOf(base64.StdEncoding.EncodeToString(v.Bytes())), outer)
	case v.Kind() == reflect.Struct:
		within(outer, func() {
			for field, value := range v.Fields() {
				encodeXML(b, value, strings.Split(field.Tag.Get("query"), ",")...)
			}
		})
	case v.Kind() == reflect.Slice:
		for _, e := range v.Seq2() {
			encodeXML(b, e, outer)
		}
	case v.Kind() == reflect.Map:
		for key, value := range v.Seq2() {
			within(outer, func() {
				encodeXML(b, key, tag[1])
				encodeXML(b, value, tag[2])
			})
		}
	default:
		b.WriteString(element(outer, fmt.Sprint(v)))
	}
}
