package main

import (
	"fmt"
	"go/format"
	"reflect"
	"strings"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins/frame"
)

const optionsNotice = "Code generated from wire.CallOptions by make generate. DO NOT EDIT.\n"

// option is a field of [wire.CallOptions] with all of its names.
type option struct {
	reflect.StructField
	json, header, host string
}

func options() (all []option, _ error) {
	for field := range reflect.TypeFor[wire.CallOptions]().Fields() {
		names, ok := wire.CallOptionNames()[field.Name]
		if !ok {
			return nil, fmt.Errorf("wire.CallOptionNames lacks %s", field.Name)
		}
		json, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		all = append(all, option{field, json, names.Header, frame.OptionPrefix + names.SDK})
	}
	return all, nil
}

// constant is a number, a string or a list of strings that each SDK gets. Its name is in lower case, with spaces.
type constant struct {
	name  string
	value any
}

func constants() []constant {
	priority, _ := reflect.TypeFor[wire.CallOptions]().FieldByName("Priority")
	status, _ := reflect.TypeFor[wire.Invocation]().FieldByName("Status")
	return []constant{
		{"max group", wire.MaxGroup},
		{"max key", wire.MaxKey},
		{"max delay millis", wire.MaxDelay.Milliseconds()},
		{"max version delay millis", events.MaxVersionDelay.Milliseconds()},
		{"max calls", wire.MaxSubmissions},
		{"max body", wire.MaxSubmittedBody},
		{"max bytes", wire.MaxSubmittedBytes},
		{"packed type", wire.PackedType},
		{"priorities", strings.Split(priority.Tag.Get("enum"), ",")},
		{"states", strings.Split(status.Tag.Get("enum"), ",")},
	}
}

// literal returns a constant's value in Python or JavaScript, with double quotes.
func (c constant) literal() string {
	if list, ok := c.value.([]string); ok {
		return `["` + strings.Join(list, `", "`) + `"]`
	}
	return fmt.Sprintf("%#v", c.value)
}

// exported returns the constant's name as Go exports it.
func (c constant) exported() (name string) {
	for word := range strings.FieldsSeq(c.name) {
		name += strings.ToUpper(word[:1]) + word[1:]
	}
	return name
}

// pythonOptions returns a module without imports, which costs a function's start almost nothing.
func pythonOptions() ([]byte, error) {
	all, err := options()
	text := "# " + optionsNotice + "\n"
	for _, c := range constants() {
		text += fmt.Sprintf("%s = %s\n", strings.ToUpper(strings.ReplaceAll(c.name, " ", "_")), c.literal())
	}
	text += "# Each option of a host call has a field in JSON, a header unless it applies only in a function, and a type.\n"
	text += "OPTIONS: dict[str, tuple[str, str, type]] = {\n"
	types := map[reflect.Kind]string{reflect.String: "str", reflect.Bool: "bool", reflect.Int64: "int"}
	for _, o := range all {
		text += fmt.Sprintf("    %q: (%q, %q, %s),\n", o.host, o.json, o.header, types[o.Type.Kind()])
	}
	return []byte(text + "}\n"), err
}

func nodeOptions() ([]byte, error) {
	all, err := options()
	text := "// " + optionsNotice + "'use strict';\n\n"
	for _, c := range constants() {
		text += fmt.Sprintf("exports.%s = %s;\n", c.name[:1]+c.exported()[1:], c.literal())
	}
	text += "// Each option of a host call has a field in JSON, a header unless it applies only in a function, and a type.\n"
	text += "/** @type {Map<string, { field: string, header: string, type: (value: unknown) => unknown }>} */\nexports.callOptions = new Map([\n"
	types := map[reflect.Kind]string{reflect.String: "String", reflect.Bool: "Boolean", reflect.Int64: "Number"}
	for _, o := range all {
		text += fmt.Sprintf("\t[%q, { field: %q, header: %q, type: %s }],\n", o.host, o.json, o.header, types[o.Type.Kind()])
	}
	return []byte(strings.ReplaceAll(text, `"`, "'") + "]);\n"), err
}

func goOptions() ([]byte, error) {
	all, err := options()
	if err != nil {
		return nil, err
	}
	var limits, fields, cases string
	for _, c := range constants() {
		if strings.HasPrefix(c.name, "max ") {
			limits += fmt.Sprintf("%s = %d\n", c.exported(), c.value)
		}
	}
	parse := map[reflect.Kind]string{
		reflect.String: "o.%s = value", reflect.Bool: `o.%s = value == "true"`, reflect.Int64: `o.%s, err = strconv.ParseInt(cmp.Or(value, "0"), 10, 64)`,
	}
	for _, o := range all {
		fields += fmt.Sprintf("%s %s `json:%q`\n", o.Name, o.Type, o.Tag.Get("json"))
		cases += fmt.Sprintf("case %q:\n"+parse[o.Type.Kind()]+"\n", o.host, o.Name)
	}
	return format.Source(fmt.Appendf(nil, `// %s
package calls

import (
	"cmp"
	"strconv"
)

// The limits of a call's options, and of one request with many calls.
const (
%s)

// Options are those of a submitted call or a message.
type Options struct {
%s}

// Set sets the option that an attribute of a host call names, and reports whether there is one.
func (o *Options) Set(name, value string) (found bool, err error) {
	switch name {
	%s default:
		return false, nil
	}
	return true, err
}
`, optionsNotice, limits, fields, cases))
}
