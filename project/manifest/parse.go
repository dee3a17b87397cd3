package manifest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/node/client/wire"
)

// maxValues bounds a file with its aliases expanded, so that code may follow them freely. A thousand functions
// may still share a few hundred variables.
const maxValues = 1_000_000

// parser collects problems while it fills in a manifest.
type parser struct {
	file string
	// files has the file of each node that comes from another one.
	files    map[*yaml.Node]string
	m        *Manifest
	problems []*Problem
	// falseSpaces has the result of [textfile.FalseSpace] for each file, until a problem has named it.
	falseSpaces map[string]string
}

func newParser(file string) *parser {
	return &parser{file: file, files: map[*yaml.Node]string{}, falseSpaces: map[string]string{}}
}

func (p *parser) bad(n *yaml.Node, format string, args ...any) {
	problem := &Problem{File: cmp.Or(p.files[n], p.file), Line: n.Line, Column: n.Column, Text: fmt.Sprintf(format, args...)}
	p.problems = append(p.problems, p.explain(problem))
}

// Parse parses the manifest of one function. name is used in error messages. For an invalid file,
// the error joins one *Problem per mistake.
func Parse(name string, text []byte) (*Manifest, error) {
	app, err := ParseApp(name, text, "")
	if err != nil {
		return nil, err
	} else if app.Whole {
		return nil, &Problem{File: name, Text: "describes an app, not one function"}
	}
	return app.Functions[0].Manifest, nil
}

// document returns the top of a file, which is an empty mapping if it has only comments.
func (p *parser) document(name string, text []byte) (*yaml.Node, error) {
	p.falseSpaces[name] = textfile.FalseSpace(text)
	var document yaml.Node
	d := yaml.NewDecoder(bytes.NewReader(text))
	if err := d.Decode(&document); errors.Is(err, io.EOF) {
		return &yaml.Node{Kind: yaml.MappingNode}, nil
	} else if err != nil {
		return nil, p.explain(syntax(name, err))
	} else if err := d.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, &Problem{File: name, Text: "contains more than one YAML document"}
	}
	values := []*yaml.Node{&document}
	for i := 0; i < len(values); i++ {
		if len(values) > maxValues {
			return nil, &Problem{File: name, Text: fmt.Sprintf("has more than %d values with its aliases expanded; remove any alias that contains itself", maxValues)}
		}
		if name != p.file {
			p.files[values[i]] = name
		}
		values = append(values, follow(values[i]).Content...)
	}
	return document.Content[0], nil
}

// syntaxLine matches the YAML library's syntax errors, which are untyped.
var syntaxLine = regexp.MustCompile(`^yaml: line (\d+): (.*)$`)

// syntax converts a YAML syntax error to a Problem.
func syntax(file string, err error) *Problem {
	problem := &Problem{File: file, Text: err.Error()}
	if m := syntaxLine.FindStringSubmatch(err.Error()); m != nil {
		problem.Line, _ = strconv.Atoi(m[1]) // digits
		problem.Text = m[2]
	}
	return problem
}

// explain adds the false space of its file to a problem, since it may be the cause.
func (p *parser) explain(problem *Problem) *Problem {
	if space := p.falseSpaces[problem.File]; space != "" {
		problem.Text += "; " + space
		delete(p.falseSpaces, problem.File)
	}
	return problem
}

// mapping walks the keys and values of a mapping.
func (p *parser) mapping(n *yaml.Node, what string, each func(key, value *yaml.Node)) {
	n = follow(n)
	if n.Kind != yaml.MappingNode {
		p.bad(n, "%s must be a mapping of keys to values", what)
		return
	}
	seen := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := follow(n.Content[i]), follow(n.Content[i+1])
		if key.Kind != yaml.ScalarNode || key.Value == "" {
			p.bad(key, "a key must be a non-empty string")
			continue
		}
		if line := seen[key.Value]; line > 0 {
			p.bad(key, "duplicate key %q, first used on line %d", key.Value, line)
			continue
		}
		seen[key.Value] = key.Line
		each(key, value)
	}
}

// follow resolves a YAML alias.
func follow(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// function reads a function. what names it, or is empty at the top level of a file.
func (p *parser) function(n *yaml.Node, what string) *Manifest {
	p.m = new(Manifest)
	top, _ := p.section(n, what, p.m.Settings(), "durable", "permissions", "provisioned", "triggers", "sources", "taskDefaults", "tasks")
	if err := p.m.check(); err != nil {
		p.bad(n, "%v", err)
	}
	if err := p.m.checkNodeSelector(); err != nil {
		p.bad(top["nodeSelector"], "%v", err)
	}
	if n := top["durable"]; n != nil {
		p.durable(n)
	}
	if n := top["permissions"]; n != nil {
		p.permissions(n)
	}
	if n := top["provisioned"]; n != nil {
		p.provisioned(n)
	}
	if n := top["triggers"]; n != nil {
		p.m.Triggers = map[string]wire.TriggerSpec{}
		p.mapping(n, "triggers", func(key, value *yaml.Node) { p.trigger(key, value, nil) })
	}
	if n := top["taskDefaults"]; n != nil {
		p.m.TaskDefaults, _ = p.taskSettings(n, "taskDefaults")
	}
	if n := top["tasks"]; n != nil {
		p.m.Tasks = map[string]wire.TaskSettings{}
		p.mapping(n, "tasks", p.task)
	}
	if n := top["sources"]; n != nil {
		p.m.Sources = map[string]Source{}
		p.mapping(n, "sources", p.source)
	}
	return p.m
}

// durable reads a switch, or the settings that imply it.
func (p *parser) durable(n *yaml.Node) {
	p.m.Durable = true
	if n.Kind == yaml.MappingNode {
		p.section(n, "durable", p.m.durableSettings())
	} else if decode(setting.Setting{Value: &p.m.Durable}, n) != nil {
		p.bad(n, "durable: must be true, false, or settings such as {timeout: 30d, retention: 14d}")
	}
}

// permissions reads a list whose items map resources to actions.
func (p *parser) permissions(n *yaml.Node) {
	p.m.Permissions = &[]string{}
	if n.Kind != yaml.SequenceNode {
		p.bad(n, "permissions: must be a list of lines such as - queue/orders: send, or [] for none")
		return
	}
	for _, item := range n.Content {
		p.mapping(item, "a permission, such as queue/orders: send,", func(key, value *yaml.Node) {
			var actions []string
			err := decodeList(&actions, value)
			if err == nil {
				err = p.m.addPermission(key.Value + ": " + strings.Join(actions, ", "))
			}
			if err != nil {
				p.bad(key, "permissions: %v", err)
			}
		})
	}
}

// provisioned reads a number of instances or a list of windows.
func (p *parser) provisioned(n *yaml.Node) {
	if n.Kind != yaml.SequenceNode {
		p.m.Provisioned = make([]wire.Provision, 1)
		if decode(windowSettings(&p.m.Provisioned[0])[0], n) != nil {
			p.bad(n, "provisioned: must be a positive number of instances or a list of windows")
		}
		return
	}
	for _, item := range n.Content {
		var w wire.Provision
		_, ok := p.section(item, "provisioned window", windowSettings(&w))
		if err := w.Check(); ok && err != nil {
			p.bad(item, "provisioned window: %v", err)
		}
		p.m.Provisioned = append(p.m.Provisioned, w)
	}
}

// trigger reads a trigger. Unless target is nil, the trigger names what it calls, and target gets that.
func (p *parser) trigger(key, value *yaml.Node, target *string) {
	var alias string
	settings := append(trigger.AllSettings(), aliasSetting(&alias))
	if target != nil {
		settings = append(settings, targetSetting(target))
	}
	in, ok := p.section(value, "trigger "+key.Value, settings)
	if !ok {
		return
	}
	function := *cmp.Or(target, new(string))
	t, err := trigger.Parse("", key.Value, function, in)
	if err := errors.Join(state.CheckSourceName(key.Value), err); err != nil {
		p.badEntry(key, "trigger", err)
		return
	}
	answersItself := t.GetRoute().GetResponse() != nil || t.GetRoute().GetFiles().GetBucket() != ""
	if alias != "" && t.GetFunction() == "" && target != nil {
		p.bad(key, "trigger %s: alias needs a function under to", key.Value)
	} else if target != nil && function == "" && !answersItself {
		p.bad(key, "trigger %s: add to, with the function or the source that gets its events", key.Value)
	}
	spec := wire.TriggerSpec{Function: strings.TrimSuffix(function+":"+alias, ":")}
	trigger.Values(t).CopyTo(&spec)
	p.m.Triggers[key.Value] = spec
}

func (p *parser) source(key, value *yaml.Node) {
	in, ok := p.section(value, "source "+key.Value, trigger.AllSourceSettings())
	if !ok {
		return
	}
	kind, name, ok := strings.Cut(key.Value, "/")
	if !ok {
		p.bad(key, "source %s: the key must be KIND/NAME, such as queue/%[1]s", key.Value)
		return
	}
	s, err := trigger.ReadSource(state.SourceKey{Kind: state.SourceKind(kind), Name: name}, in)
	if err != nil {
		p.badEntry(key, "source", err)
		return
	}
	var source Source
	values := trigger.SourceValues(s)
	values.CopyTo(&source.Spec)
	for _, v := range values {
		if in.Has(v) {
			source.Given = append(source.Given, v.Name)
		}
	}
	p.m.Sources[key.Value] = source
}

// badEntry reports each part of a joined error as its own problem.
func (p *parser) badEntry(key *yaml.Node, what string, err error) {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		p.bad(key, "%s %s: %v", what, key.Value, err)
		return
	}
	for _, part := range joined.Unwrap() {
		p.badEntry(key, what, part)
	}
}

// values is a setting.Input backed by a YAML mapping.
type values map[string]*yaml.Node

func (v values) Has(s setting.Setting) bool   { return v[s.Name] != nil }
func (v values) Read(s setting.Setting) error { return decode(s, v[s.Name]) }
func (values) Spell(s setting.Setting) string { return s.Name }

// section reads a mapping into settings and reports whether it had no problems. The
// caller reads the nested keys itself. what names the section, or is empty at the top level.
func (p *parser) section(n *yaml.Node, what string, settings setting.List, nested ...string) (values, bool) {
	known := slices.Clone(nested)
	for _, s := range settings {
		if !s.NoFile {
			key, _, _ := strings.Cut(s.Name, ".")
			known = append(known, key)
		}
	}
	slices.Sort(known)
	known = slices.Compact(known)
	found := values{}
	before := len(p.problems)
	prefix := strings.TrimPrefix(what+": ", ": ")
	p.mapping(n, cmp.Or(what, "the file"), func(key, value *yaml.Node) {
		s, _ := settings.Find(key.Value)
		switch {
		case !slices.Contains(known, key.Value):
			p.bad(key, "%sunknown key %q%s", prefix, key.Value, setting.Suggest(key.Value, known))
			return
		case value.ShortTag() == "!!null":
			p.bad(key, "%s%s has no value: add one or delete the line", prefix, key.Value)
			return
		case slices.Contains(nested, key.Value):
		case len(settings.Under(key.Value)) > 0:
			inner, _ := p.section(value, prefix+key.Value, settings.Under(key.Value))
			for name, v := range inner {
				found[key.Value+"."+name] = v
			}
		case s.Type() == "map":
			p.pairs(s, value)
		default:
			err := decode(s, value)
			if err == nil {
				err = s.Check()
			}
			if err != nil {
				p.bad(value, "%s%s: %v", prefix, key.Value, err)
			}
		}
		found[key.Value] = value
	})
	return found, len(p.problems) == before
}

// pairs reads a map and reports problems on the line of each entry. Numbers and booleans
// are taken as written.
func (p *parser) pairs(s setting.Setting, n *yaml.Node) {
	m := map[string]string{}
	p.mapping(n, s.Name, func(key, value *yaml.Node) {
		if s.Validate != nil {
			if err := s.Validate(key.Value); err != nil {
				p.bad(key, "%v", err)
			}
		}
		if value.Kind != yaml.ScalarNode || value.ShortTag() == "!!null" {
			// The message omits the value, which may be a secret.
			p.bad(key, `%s must be a string; write "" for an empty one`, key.Value)
		}
		m[key.Value] = value.Value
	})
	*s.Value.(*map[string]string) = m
}

// decode stores a YAML value in a setting.
func decode(s setting.Setting, n *yaml.Node) error {
	switch s.Type() {
	case "map":
		return n.Decode(s.Value)
	case "list":
		return decodeList(s.Value.(*[]string), n)
	case "json":
		var v any
		if err := n.Decode(&v); err != nil {
			return err
		}
		raw, err := json.Marshal(v)
		if err != nil {
			return fmt.Errorf("cannot be converted to JSON: %w", err)
		}
		return s.Set(string(raw))
	case "bool":
		if n.ShortTag() != "!!bool" {
			return errors.New("must be true or false")
		}
	case "number":
		if n.ShortTag() != "!!int" && n.ShortTag() != "!!float" || s.Set(n.Value) != nil || !s.IsSet() {
			return errors.New("must be a number above 0")
		}
	case "int":
		parsed := n.ShortTag() == "!!int" && s.Set(n.Value) == nil
		if !parsed || s.Min > 0 && !s.IsSet() {
			return fmt.Errorf("must be an integer, %d or greater", s.Min)
		}
	case "string":
		isSwitch := n.ShortTag() == "!!bool" && s.Name == "affinity"
		if err := checkString(n); err != nil && !isSwitch {
			return err
		}
	default:
		if s.Set(n.Value) == nil && !s.IsSet() {
			return errors.New("is 0: delete the line to use the default")
		}
	}
	return s.Set(n.Value)
}

// decodeList accepts a list of strings or a single string.
func decodeList(to *[]string, n *yaml.Node) error {
	items := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode {
		items = n.Content
	}
	for _, item := range items {
		if err := checkString(follow(item)); err != nil {
			return fmt.Errorf("an item %w", err)
		}
		*to = append(*to, follow(item).Value)
	}
	return nil
}

func checkString(n *yaml.Node) error {
	switch {
	case n.Kind != yaml.ScalarNode:
		return errors.New("must be a string")
	case n.ShortTag() != "!!str":
		return fmt.Errorf("must be a string: write %q, with the quotes", n.Value)
	case n.Value == "":
		return errors.New("is empty: delete the line to use the default")
	}
	return nil
}
