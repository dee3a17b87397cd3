package manifest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/internal/setting"
)

// This file reads the covey.yaml of an app that comes from templates of CloudFormation. The key stacks says
// what to translate, and the other keys override the translation.

// TranslationFile is where a project has the latest translation of its stacks, for people to read.
const TranslationFile = ".covey/import/covey.yaml"

// Stack is an entry of an app's stacks. Its settings document the fields.
type Stack struct {
	Name       string            `yaml:"-"`
	Template   string            `yaml:"template"`
	BareNames  bool              `yaml:"bareNames,omitempty"`
	ConfigEnv  string            `yaml:"configEnv,omitempty"`
	Parameters map[string]string `yaml:"parameters,omitempty"`
	Secrets    []string          `yaml:"secrets,omitempty,flow"`
	Domains    map[string]string `yaml:"domains,omitempty"`
	Skip       []string          `yaml:"skip,omitempty,flow"`
	Waive      []string          `yaml:"waive,omitempty,flow"`
	Names      map[string]string `yaml:"names,omitempty"`
}

func (s *Stack) settings() setting.List {
	return setting.List{
		{Name: "template", Value: &s.Template, Validate: checkPath, Help: "path of the template, after its build"},
		{Name: "bareNames", Value: &s.BareNames, Help: "name each resource by its logical ID alone, instead of STACK-ID"},
		{Name: "configEnv", Value: &s.ConfigEnv, Help: "environment of samconfig.toml that must exist, and supplies parameters"},
		{Name: "parameters", Value: &s.Parameters, Help: "values of the template's parameters, and of exports and SSM parameters that no stack defines"},
		{Name: "secrets", Value: &s.Secrets, Help: "parameters, exports and SSM parameters whose values are secrets of the app; conditions take them for neither empty nor their default"},
		{Name: "domains", Value: &s.Domains, Help: "address of an API, a function's URL or a distribution, by logical ID: HOST, HOST/PATH, a URL, or /PATH below the app's"},
		{Name: "skip", Value: &s.Skip, Help: "logical IDs to leave out; ID.EVENT is an event of a SAM function, and STACK/ID is in a nested stack"},
		{Name: "waive", Value: &s.Waive, Help: "settings of distributions and firewalls to do without, by the names that covey import reports"},
		{Name: "names", Value: &s.Names, Help: "names to use instead of derived ones, by KIND/NAME, such as table/shop-Orders"},
	}
}

func (s Stack) equal(other Stack) bool {
	own, _ := yaml.Marshal(s) // it has only strings
	others, _ := yaml.Marshal(other)
	return s.Name == other.Name && bytes.Equal(own, others)
}

var stackName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9-]{0,127}$`)

// CheckStackName returns an error unless a stack may have the name.
func CheckStackName(name string) error {
	if !stackName.MatchString(name) {
		return fmt.Errorf("%q is not a stack's name; use up to 128 letters, digits and hyphens", name)
	}
	return nil
}

// stacks reads only the name and the stacks of an app.
func (p *parser) stacks(a *App, top *yaml.Node) {
	if n := valueOf(top, "app"); n != nil {
		p.section(mappingOf(n, "app", n), "", a.settings())
	}
	all := valueOf(top, "stacks")
	if all == nil {
		return
	}
	p.mapping(all, "stacks", func(key, value *yaml.Node) {
		s := Stack{Name: key.Value}
		if err := CheckStackName(s.Name); err != nil {
			p.bad(key, "stacks: %v", err)
		}
		if _, ok := p.section(value, "stack "+s.Name, s.settings()); ok && s.Template == "" {
			p.bad(key, "stack %s: add template, with its path", s.Name)
		}
		a.Stacks = append(a.Stacks, s)
	})
	if len(a.Stacks) == 0 {
		p.bad(all, "stacks is empty; add one with `covey import`")
	}
}

// ParseStacks returns the name and the stacks of the file at path, which may have neither.
func ParseStacks(path string, text []byte) (app string, stacks []Stack, err error) {
	p := newParser(path)
	top, err := p.document(path, text)
	if err != nil {
		return "", nil, err
	}
	a := new(App)
	p.stacks(a, top)
	return a.Name, a.Stacks, join(p.problems)
}

// Translation is an app as its stacks describe it.
type Translation struct {
	// Text is that of a file for a whole app. It may have neither the key public nor a route with auth.
	Text []byte
	// Proposals has the routes that need no credentials from the app's users, by name.
	Proposals map[string]Proposal
}

// Overridden is a translation with the owner's overrides.
type Overridden struct {
	App *App
	// Text is that of a file that describes the same app without stacks or profiles.
	Text []byte
	// Warnings name what the owner's lists have removed from the translated ones.
	Warnings []string
}

// ParseTranslated is [ParseApp] for a file with stacks, and their translation.
func ParseTranslated(path string, text []byte, profile string, translation Translation) (Overridden, error) {
	p := newParser(path)
	dir := filepath.Dir(path)
	own, err := p.document(path, text)
	if err != nil {
		return Overridden{}, err
	}
	translated, err := p.document(filepath.Join(dir, TranslationFile), translation.Text)
	if err != nil {
		return Overridden{}, err
	}
	original := expand(translated)
	if public := valueOf(translated, "public"); public != nil {
		p.bad(public, "a translation cannot set public")
	}
	a := &App{Dir: dir, Whole: true, StatesPublic: statesPublic(own, profile)}
	own, _ = p.inProfile(own, profile)
	p.checkEmptyPermissions(own)
	a.proposals = p.proposalsOf(translation, translated, own)
	top := p.override(translated, p.without(own, "stacks"))
	if len(p.problems) == 0 {
		p.app(a, top, dir, profile)
	}
	if len(p.problems) > 0 {
		return Overridden{}, join(p.problems)
	}
	top = p.inlinePublic(a, expand(top))
	layOut(top, original)
	whole, err := encode(top)
	return Overridden{App: a, Text: whole, Warnings: removedItems(original, top)}, err
}

// checkEmptyPermissions refuses the key permissions without a value. As a merge patch it would allow everything,
// although its owner has probably deleted only its last line.
func (p *parser) checkEmptyPermissions(own *yaml.Node) {
	owners := []*yaml.Node{cmp.Or(valueOf(own, "defaults"), new(yaml.Node))}
	for pair := range slices.Chunk(cmp.Or(valueOf(own, "functions"), new(yaml.Node)).Content, 2) {
		owners = append(owners, pair[len(pair)-1])
	}
	for _, owner := range owners {
		if n := valueOf(owner, "permissions"); n != nil && n.ShortTag() == "!!null" && n.Value == "" {
			p.bad(n, "permissions has no value: delete the key to keep the translated ones, or write [] for none, or null for everything in the app")
		}
	}
}

// layOut gives a merged file the style and the order of the translation, and drops the header that speaks of stacks.
func layOut(top, translated *yaml.Node) {
	var restyle func(n, model *yaml.Node)
	restyle = func(n, model *yaml.Node) {
		if model == nil || n.Kind != yaml.MappingNode || model.Kind != yaml.MappingNode {
			return
		}
		n.Style = model.Style
		for pair := range slices.Chunk(n.Content, 2) {
			restyle(pair[1], valueOf(model, pair[0].Value))
		}
	}
	restyle(top, translated)
	pairs := slices.Collect(slices.Chunk(top.Content, 2))
	rank := func(pair []*yaml.Node) int {
		if pair[0].Value == "app" {
			return -2
		}
		return indexOf(translated, pair[0].Value) // defaults has none, and so follows app
	}
	slices.SortStableFunc(pairs, func(a, b []*yaml.Node) int { return rank(a) - rank(b) })
	top.Content = slices.Concat(pairs...)
	top.HeadComment = ""
	top.Content[0].HeadComment = ""
}

// removedItems describes what the translation's functions have in their lists, and the merged ones lack.
func removedItems(translated, top *yaml.Node) (warnings []string) {
	none := new(yaml.Node)
	for pair := range slices.Chunk(valueOf(translated, "functions").Content, 2) {
		merged := valueOf(cmp.Or(valueOf(top, "functions"), none), pair[0].Value)
		if merged == nil {
			continue
		}
		for _, key := range []string{"secrets", "permissions", "layers"} {
			list := cmp.Or(valueOf(merged, key), valueOf(cmp.Or(valueOf(top, "defaults"), none), key))
			if list == nil && key == "permissions" {
				if valueOf(pair[1], key) != nil {
					warnings = append(warnings, fmt.Sprintf("permissions: null removes the translated ones, so %s may use everything in its app; to keep them, delete the key", pair[0].Value))
				}
				continue
			}
			kept := itemsOf(list)
			removed := slices.DeleteFunc(itemsOf(valueOf(pair[1], key)), func(item string) bool { return slices.Contains(kept, item) })
			if len(removed) > 0 {
				warnings = append(warnings, fmt.Sprintf("your %s replace the translated ones, so %s loses %s; to keep them, list them too",
					key, pair[0].Value, strings.Join(removed, ", ")))
			}
		}
	}
	return warnings
}

// itemsOf returns the paths of layers, the variables of secrets, or each action of permissions. The list may be nil.
func itemsOf(list *yaml.Node) (all []string) {
	if list == nil {
		return nil
	}
	switch list = follow(list); list.Kind {
	case yaml.ScalarNode:
		variable, _, _ := strings.Cut(list.Value, "=")
		return []string{variable}
	case yaml.MappingNode:
		for pair := range slices.Chunk(list.Content, 2) {
			for _, action := range itemsOf(pair[1]) {
				all = append(all, action+" on "+pair[0].Value)
			}
		}
	default:
		for _, item := range list.Content {
			all = append(all, itemsOf(item)...)
		}
	}
	return all
}

// override applies the owner's keys to a translation. The owner's defaults override the translated functions too.
func (p *parser) override(translated, own *yaml.Node) *yaml.Node {
	functions := valueOf(translated, "functions")
	var names []string
	for i := 0; i+1 < len(functions.Content); i += 2 {
		names = append(names, functions.Content[i].Value)
		if defaults := valueOf(own, "defaults"); defaults != nil {
			functions.Content[i+1] = p.withDefaults(functions.Content[i+1], defaults)
		}
	}
	if added := valueOf(own, "functions"); added != nil {
		p.mapping(p.withFolders(added), "functions", func(key, value *yaml.Node) {
			// Without this check, a misspelled override would deploy the whole project as a function.
			hasFiles := cmp.Or(valueOf(value, "folder"), valueOf(value, "code"), valueOf(value, "image")) != nil
			if !hasFiles && !slices.Contains(names, key.Value) {
				p.bad(key, "no stack has a function %s%s; to add one, give it a folder, code or an image", key.Value, setting.Suggest(key.Value, names))
			}
		})
	}
	if defaults := valueOf(own, "defaults"); defaults != nil {
		own = p.merge(p.without(own, "defaults"), mappingOf(defaults, "defaults", p.withoutNulls(defaults)))
	}
	return p.merge(translated, own)
}

// withoutNulls returns a value without the keys that only remove something.
func (p *parser) withoutNulls(n *yaml.Node) *yaml.Node {
	n = follow(n)
	if n.Kind != yaml.MappingNode {
		return n
	}
	out := p.clone(n)
	out.Content = nil
	for i := 0; i+1 < len(n.Content); i += 2 {
		if value := follow(n.Content[i+1]); value.ShortTag() != "!!null" {
			out.Content = append(out.Content, n.Content[i], p.withoutNulls(value))
		}
	}
	return out
}

// withDefaults returns a translated function as the owner's defaults leave it. Their secrets and permissions add to
// its own, since one list could not name those of every function.
func (p *parser) withDefaults(function, defaults *yaml.Node) *yaml.Node {
	out := p.subtract(function, defaults)
	for _, key := range []string{"secrets", "permissions"} {
		own, added := valueOf(function, key), valueOf(defaults, key)
		adds := added != nil && added.Kind == yaml.SequenceNode && len(added.Content) > 0
		if own == nil || !adds {
			continue
		}
		list := p.clone(own)
		list.Content = slices.DeleteFunc(list.Content, func(item *yaml.Node) bool {
			return item.Kind == yaml.ScalarNode && slices.ContainsFunc(added.Content, func(other *yaml.Node) bool {
				return follow(other).Kind == yaml.ScalarNode && slices.Equal(itemsOf(item), itemsOf(other))
			})
		})
		list.Content = append(list.Content, added.Content...)
		out.Content = append(out.Content, mappingOf(own, key, list).Content...)
	}
	return out
}

// subtract returns a mapping without the values that another one sets.
func (p *parser) subtract(n, other *yaml.Node) *yaml.Node {
	out := p.clone(n)
	out.Content = nil
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		switch set := valueOf(other, key.Value); {
		case set == nil:
			out.Content = append(out.Content, key, value)
		case set.Kind == yaml.MappingNode && value.Kind == yaml.MappingNode:
			out.Content = append(out.Content, key, p.subtract(value, set))
		}
	}
	return out
}

// expand returns a copy of a valid file's node without aliases, whose anchors a merge may have removed.
func expand(n *yaml.Node) *yaml.Node {
	out := *follow(n)
	out.Anchor = ""
	out.Content = nil
	for _, part := range follow(n).Content {
		out.Content = append(out.Content, expand(part))
	}
	return &out
}

func encode(n *yaml.Node) ([]byte, error) {
	var text bytes.Buffer
	e := yaml.NewEncoder(&text)
	e.SetIndent(2)
	err := errors.Join(e.Encode(n), e.Close())
	return text.Bytes(), err
}

// SetStacks replaces the stacks in a manifest's text, or appends them. It keeps all other lines, and the
// comments of the entries that stay. It returns an error if the result is invalid.
func SetStacks(text []byte, stacks []Stack) ([]byte, error) {
	if _, earlier, err := ParseStacks(FileName, text); err == nil && slices.EqualFunc(earlier, stacks, Stack.equal) {
		return text, nil
	}
	all := &yaml.Node{Kind: yaml.MappingNode}
	for _, s := range stacks {
		entry := new(yaml.Node)
		if err := entry.Encode(s); err != nil {
			return nil, err
		}
		all.Content = append(all.Content, mappingOf(entry, s.Name, entry).Content...)
	}
	top, err := newParser(FileName).document(FileName, text)
	if err != nil {
		return nil, err
	}
	keepComments(all, valueOf(top, "stacks"))
	block, err := encode(mappingOf(all, "stacks", all))
	if err != nil {
		return nil, err
	}
	text = replaceKey(text, "stacks", string(block))
	_, err = ParseApp(FileName, text, "")
	return text, err
}

// keepComments copies the comments of an earlier node, which may be nil. Those at its end are not part of the replaced lines.
func keepComments(n, earlier *yaml.Node) {
	if earlier == nil {
		return
	}
	n.HeadComment = earlier.HeadComment
	n.LineComment = earlier.LineComment
	for i := 0; i+1 < len(n.Content) && n.Kind == yaml.MappingNode; i += 2 {
		if at := indexOf(earlier, n.Content[i].Value); at >= 0 {
			keepComments(n.Content[i], earlier.Content[at])
			keepComments(n.Content[i+1], earlier.Content[at+1])
		}
	}
}
