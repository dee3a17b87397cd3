package cloudformation

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/internal/textfile"
)

// Limits against hostile templates. CloudFormation takes 1 MB and 500 resources.
const (
	maxTemplateBytes = 4 << 20
	maxResources     = 2000
	maxStacks        = 500
	maxDepth         = 100
	// maxWork bounds the memory and the time of an import. A byte costs 1, and a node costs nodeCost.
	maxWork  = 256 << 20
	nodeCost = 160
)

// spend takes work from the budget, and reports whether any is left.
func (t *translator) spend(work int) bool {
	if t.work > 0 && work >= t.work {
		t.note(Refused, nil, "the templates expand too far; look for YAML aliases, Fn::Sub or Fn::Join that multiply a value")
	}
	t.work = max(t.work-work, 0)
	return t.work > 0
}

// readFile parses a YAML or JSON file of the project. It returns nil after a refusal.
func (tmpl *template) readFile(name string) *node {
	t := tmpl.t
	place := &node{t: t, tmpl: tmpl, file: name}
	text, err := readLimited(t.Project, name)
	if err != nil {
		t.refuse(place, "%v", err)
		return nil
	}
	t.spend(len(text))
	top, err := decode(text)
	if err != nil {
		t.refuse(place, "%v; fix the file", err)
		return nil
	}
	return (&converter{t: t}).convert(top, place, 0)
}

func readLimited(project fs.FS, name string) ([]byte, error) {
	info, err := fs.Stat(project, name)
	if err != nil {
		return nil, fmt.Errorf("read the file: %w", err)
	} else if !info.Mode().IsRegular() {
		return nil, errors.New("this is not a file; name the template itself")
	}
	f, err := project.Open(name)
	if err != nil {
		return nil, fmt.Errorf("read the file: %w", err)
	}
	defer f.Close() // read-only
	text, err := io.ReadAll(io.LimitReader(f, maxTemplateBytes+1))
	if len(text) > maxTemplateBytes {
		return nil, fmt.Errorf("the file has more than %d MiB; split it", maxTemplateBytes>>20)
	} else if err != nil {
		return nil, err
	}
	return textfile.Decode(text)
}

// jsonEscape matches an escape in a JSON string. It takes a surrogate pair as one.
var jsonEscape = regexp.MustCompile(`\\u[dD][89abAB]..\\u....|\\.`)

// decode parses one document. It reads JSON as YAML, which gives the values their lines.
func decode(text []byte) (*yaml.Node, error) {
	if json.Valid(text) {
		text = bytes.ReplaceAll(text, []byte("\t"), []byte(" "))
		text = jsonEscape.ReplaceAllFunc(text, func(escape []byte) []byte {
			var plain string
			foreign := len(escape) > 2 || escape[1] == '/' // YAML lacks these two
			if foreign && json.Unmarshal(fmt.Appendf(nil, `"%s"`, escape), &plain) == nil {
				return []byte(plain)
			}
			return escape
		})
	}
	var document, second yaml.Node
	d := yaml.NewDecoder(bytes.NewReader(text))
	if err := d.Decode(&document); errors.Is(err, io.EOF) {
		return nil, errors.New("the file is empty")
	} else if err != nil {
		return nil, err
	}
	err := d.Decode(&second)
	if empty := err == nil && second.Content[0].ShortTag() == "!!null"; !empty && !errors.Is(err, io.EOF) {
		return nil, errors.New("the file has more than one YAML document")
	}
	return document.Content[0], nil
}

// parseEmbedded parses the JSON in a string, or returns nil.
func (t *translator) parseEmbedded(n *node) *node {
	top, err := decode([]byte(n.value))
	if err != nil {
		return nil
	}
	return (&converter{t: t, embedded: true}).convert(top, n, 0)
}

// converter turns YAML into nodes. It expands aliases, and writes !Ref X as {Ref: X}.
type converter struct {
	t *translator
	// embedded means that the YAML comes from a string, so its lines mean nothing, and it may have holes.
	embedded bool
}

// convert returns y as a node at a place.
func (c *converter) convert(y *yaml.Node, place *node, depth int) *node {
	n := place.derive(nullForm, "")
	if depth > maxDepth {
		c.t.note(Refused, &node{file: n.file, line: n.line}, "values are nested more than %d deep, or an alias contains itself; fix the template", maxDepth)
		c.t.work = 0
	}
	if c.t.work <= 0 {
		return n
	} else if y.Kind == yaml.AliasNode {
		return c.convert(y.Alias, place, depth+1)
	}
	if name, short := strings.CutPrefix(y.Tag, "!"); short && name != "" && name[0] != '!' {
		if name != "Ref" && name != "Condition" {
			name = "Fn::" + name
		}
		argument := *y
		argument.Tag = "!!str"
		n.form = mapForm
		n.parts = []*node{c.convert(&argument, c.place(n, name, y), depth+1)}
		return n
	}
	switch y.Kind {
	case yaml.MappingNode:
		n.form = mapForm
		c.fill(n, y, depth)
	case yaml.SequenceNode:
		n.form = listForm
		for i, item := range y.Content {
			n.parts = append(n.parts, c.convert(item, c.place(n, indexKey(i), item), depth+1))
		}
	default:
		c.scalar(n, y)
	}
	return n
}

func (c *converter) place(parent *node, key string, y *yaml.Node) *node {
	place := &node{t: c.t, tmpl: parent.tmpl, file: parent.file, line: y.Line, parent: parent, key: key}
	if c.embedded {
		place.line = parent.line
	}
	return place
}

func (c *converter) scalar(n *node, y *yaml.Node) {
	c.t.spend(len(y.Value))
	n.form = textForm
	n.value = y.Value
	switch y.ShortTag() {
	case "!!null":
		n.form = nullForm
		n.value = ""
	case "!!bool":
		n.form = boolForm
	case "!!int", "!!float":
		n.form = numberForm
	}
	if !c.embedded && hasHole(n.value) {
		c.t.refuse(n, "has a character that Unicode reserves; remove it")
		n.value = ""
	}
}

// fill adds the entries of a mapping to n. Its own keys override those that it merges with <<.
func (c *converter) fill(n *node, y *yaml.Node, depth int) {
	seen := map[string]bool{}
	var merged []*node
	for i := 0; i+1 < len(y.Content); i += 2 {
		key := y.Content[i]
		part := c.convert(y.Content[i+1], c.place(n, key.Value, key), depth+1)
		switch {
		case key.ShortTag() == "!!merge":
			merged = append(merged, part.list()...)
		case key.Kind != yaml.ScalarNode || hasHole(key.Value):
			c.t.refuse(n, "has a key that is not plain text; fix the template")
		case seen[key.Value]:
			if n.path() != "Outputs" { // no output is in the result
				c.t.note(LeftOut, n.child(key.Value), "is given again on line %d, which wins as it does in SAM; delete one of them", part.line)
			}
			n.parts = append(slices.DeleteFunc(n.parts, func(old *node) bool { return old.key == key.Value }), part)
		default:
			seen[key.Value] = true
			n.parts = append(n.parts, part)
		}
	}
	for _, from := range merged {
		if !from.is(mapForm) {
			c.t.refuse(from, "can merge only a mapping; fix the template")
			continue
		}
		for _, part := range from.parts {
			if !seen[part.key] {
				seen[part.key] = true
				part.parent = n
				n.parts = append(n.parts, part)
			}
		}
	}
}

// localPath returns the path in the project of a file that a template names.
func (tmpl *template) localPath(n *node, name string) (_ string, ok bool) {
	local := path.Join(path.Dir(tmpl.file), name)
	if strings.Contains(name, "://") {
		tmpl.t.refuse(n, "%s is not on this machine; download it into the project, and put its path in the template", name)
		return "", false
	} else if path.IsAbs(name) || !fs.ValidPath(local) {
		tmpl.t.refuse(n, "%s is outside the project; run the import in a folder that holds both the template and its code", name)
		return "", false
	}
	if _, err := fs.Stat(tmpl.t.Project, local); err != nil && !errors.Is(err, fs.ErrNotExist) {
		tmpl.t.refuse(n, "%v; it must be readable, and no link may lead out of the project", err)
		return "", false
	}
	return local, true
}

// exists reports whether the project has a file or a folder.
func (t *translator) exists(elements ...string) bool {
	_, err := fs.Stat(t.Project, path.Join(elements...))
	return err == nil
}
