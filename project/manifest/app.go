package manifest

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/node/client/wire"
)

// App is the content of a covey.yaml, in one profile.
type App struct {
	// Name is empty if the file names no app.
	Name string
	// Dir is the directory of the file, or empty for a function without one.
	Dir string
	// Whole means that the file lists all functions of the app. Otherwise it describes one.
	Whole bool
	// Stacks is set if the app comes from templates. Then it has only its name and its directory; see [ParseTranslated].
	Stacks    []Stack
	Functions []Function
	// Shared holds the triggers and sources at the top of a whole app's file. A trigger's Function is complete.
	Shared      Manifest
	Connections map[string]wire.ConnectionSpec
	Secrets     []string
	// Migration names the job that must succeed before each release, or is empty.
	Migration string
	// Public has the lines under the key public, including those of the functions; see [App.Publish].
	Public []string
	// StatesPublic means that the file has that key, even if it is empty. With a profile, only the profile's own key counts.
	StatesPublic bool

	domains []string
	// proposals has the routes that the owner has not written, by name.
	proposals map[string]Proposal
	// keyless has [Implied.Keyless] by function.
	keyless map[string][]Handler
}

// Function is a function of an [App].
type Function struct {
	*Manifest
	// Dir is the directory that its paths start in.
	Dir string
}

// LoadApp reads the covey.yaml in dir, and those in its functions' folders. profile may be
// empty. For an invalid file, the error joins one *Problem per mistake.
func LoadApp(dir, profile string) (*App, error) {
	path := filepath.Join(dir, FileName)
	text, err := textfile.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read manifest: %w", err)
	}
	return ParseApp(path, text, profile)
}

// ParseApp is [LoadApp] for the text of the file at path.
func ParseApp(path string, text []byte, profile string) (*App, error) {
	p := newParser(path)
	top, err := p.document(path, text)
	if err != nil {
		return nil, err
	}
	dir := filepath.Dir(path)
	a := &App{Dir: dir, StatesPublic: statesPublic(top, profile)}
	top, known := p.inProfile(top, profile)
	if profile != "" && !slices.Contains(known, profile) {
		return nil, &Problem{File: path, Text: fmt.Sprintf("there is no profile %q%s; add it under profiles", profile, setting.Suggest(profile, known))}
	}
	a.Whole = isApp(top)
	switch {
	case valueOf(top, "stacks") != nil:
		p.stacks(a, top)
	case a.Whole:
		p.app(a, top, dir, profile)
	default:
		a.Functions = []Function{{p.function(top, ""), dir}}
		a.Name = a.Functions[0].App
		a.Public = a.Functions[0].Public
	}
	if len(p.problems) > 0 {
		return nil, join(p.problems)
	}
	return a, nil
}

// Nearest returns the closest directory at or above dir whose file describes a whole app or names one,
// and that name. Both are empty if there is none. It ignores the file's other mistakes.
func Nearest(dir string) (found, app string, err error) {
	for dir, err = filepath.Abs(dir); err == nil; dir = filepath.Dir(dir) {
		if info, err := os.Stat(dir); err == nil && info.Mode()&fs.ModeSticky != 0 {
			break // as in /tmp, any user may have put a file there
		}
		if err := refuseNames(dir, misspelling); err != nil {
			return "", "", err
		}
		if text, err := archive.ReadText(os.DirFS(dir), FileName); errors.Is(err, textfile.ErrEncoding) {
			return "", "", fmt.Errorf("%s: %w", dir, err) // to skip it would choose another app
		} else if err == nil {
			top, err := newParser("").document(filepath.Join(dir, FileName), []byte(text))
			if err != nil {
				return "", "", err
			} else if name := valueOf(top, "app"); name != nil {
				return dir, name.Value, nil
			} else if isApp(top) {
				return dir, "", nil
			}
		}
		if dir == filepath.Dir(dir) {
			break
		}
	}
	return "", "", nil
}

// DescribesApp reports whether dir has the file of a whole app. It ignores the file's other mistakes.
func DescribesApp(dir string) bool {
	text, _ := archive.ReadText(os.DirFS(dir), FileName) // an unreadable file describes nothing
	top, err := newParser("").document(FileName, []byte(text))
	return err == nil && isApp(top)
}

func isApp(top *yaml.Node) bool {
	return valueOf(top, "functions") != nil || valueOf(top, "stacks") != nil
}

// inProfile returns a file's top with the overrides of a profile, and the names of all.
func (p *parser) inProfile(top *yaml.Node, profile string) (_ *yaml.Node, known []string) {
	allowEmptyPublic(top)
	all := valueOf(top, "profiles")
	if all == nil {
		return top, nil
	}
	top = p.without(top, "profiles")
	p.mapping(all, "profiles", func(key, value *yaml.Node) {
		known = append(known, key.Value)
		if value.Kind != yaml.MappingNode {
			p.bad(value, "profile %s must be a mapping of the values to override; write {} for none", key.Value)
		} else if key.Value == profile {
			if functions := valueOf(top, "functions"); functions != nil { // an override may add to a folder's file
				// Merged with themselves, the functions would lose the nulls that remove defaults.
				top = p.merge(p.without(top, "functions"), mappingOf(functions, "functions", p.withFolders(functions)))
			}
			allowEmptyPublic(value)
			top = p.merge(top, value)
		}
	})
	return top, known
}

// withFolders returns a copy of an app's functions in which each "NAME: PATH" is "NAME: {folder: PATH}".
func (p *parser) withFolders(functions *yaml.Node) *yaml.Node {
	out := p.clone(functions)
	for i := 1; i < len(out.Content) && out.Kind == yaml.MappingNode; i += 2 {
		if path := follow(out.Content[i]); path.Kind == yaml.ScalarNode && path.ShortTag() != "!!null" {
			out.Content[i] = mappingOf(path, "folder", path)
		}
	}
	return out
}

// app reads the file of a whole app.
func (p *parser) app(a *App, top *yaml.Node, dir, profile string) {
	keys, _ := p.section(top, "", a.settings(), "defaults", "functions", "sources", "triggers", "connections")
	defaults := cmp.Or(keys["defaults"], &yaml.Node{Kind: yaml.MappingNode})
	p.mapping(defaults, "defaults", func(key, _ *yaml.Node) {
		if slices.Contains([]string{"name", "app", "triggers", "sources", "public", "tasks"}, key.Value) {
			p.bad(key, "defaults: functions cannot share %s", key.Value)
		}
	})
	triggers := map[string]string{}
	sources := map[string]Source{}
	claim := func(m *Manifest, at *yaml.Node, owner string) {
		for _, name := range slices.Sorted(maps.Keys(m.Triggers)) {
			if other := triggers[name]; other != "" {
				p.bad(at, "%s has a trigger %s, and so has %s; the triggers of an app need different names", owner, name, other)
			}
			triggers[name] = owner
		}
		for _, name := range slices.Sorted(maps.Keys(m.Sources)) {
			if other, s := sources[name], m.Sources[name]; len(other.Given) == 0 {
				sources[name] = s
			} else if len(s.Given) > 0 && !reflect.DeepEqual(s.Spec, other.Spec) {
				p.bad(at, "%s gives %s other settings than it has elsewhere; keep them in one place, and write {} in the others", owner, name)
			}
		}
	}
	a.Shared.Triggers = map[string]wire.TriggerSpec{}
	a.Shared.Sources = map[string]Source{}
	p.m = &a.Shared
	if n := keys["sources"]; n != nil {
		p.mapping(n, "sources", p.source)
	}
	if n := keys["triggers"]; n != nil {
		p.mapping(n, "triggers", func(key, value *yaml.Node) { p.trigger(key, value, new(string)) })
	}
	claim(&a.Shared, top, "the app")
	if n := keys["functions"]; n != nil {
		p.mapping(p.withFolders(n), "functions", func(key, value *yaml.Node) {
			if err := checkName(key.Value); err != nil {
				p.bad(key, "functions: %v", err)
			} else if f := p.member(key, value, defaults, dir, profile); f.Manifest != nil {
				claim(f.Manifest, key, "function "+key.Value)
				a.Functions = append(a.Functions, f)
				a.Public = append(a.Public, f.Public...)
			}
		})
	}
	isJob := func(f Function) bool { return f.Name == a.Migration && f.Job }
	if a.Migration != "" && !slices.ContainsFunc(a.Functions, isJob) {
		p.bad(keys["migration"], "migration: %s must be one of the functions, with job: true", a.Migration)
	}
	a.Shared.Sources = sources
	if n := keys["connections"]; n != nil {
		a.Connections = map[string]wire.ConnectionSpec{}
		p.mapping(n, "connections", func(key, value *yaml.Node) { a.Connections[key.Value] = p.connection(key, value, dir) })
	}
}

// member reads a function of an app. Its own keys override its folder's file, which overrides the defaults.
func (p *parser) member(key, n, defaults *yaml.Node, dir, profile string) Function {
	if folder := valueOf(n, "folder"); folder != nil {
		err := checkString(folder)
		if err == nil {
			err = checkPath(folder.Value)
		}
		if err != nil {
			p.bad(folder, "function %s: folder: %v", key.Value, err)
			return Function{}
		}
		dir = filepath.Join(dir, filepath.FromSlash(folder.Value))
		n = p.without(n, "folder")
		own, err := p.folder(dir, profile)
		if problem, ok := errors.AsType[*Problem](err); ok {
			p.problems = append(p.problems, problem)
			return Function{}
		} else if err != nil {
			p.bad(folder, "function %s: %v", key.Value, err)
			return Function{}
		}
		n = p.merge(own, n)
	}
	m := p.function(p.merge(defaults, n), "function "+key.Value)
	m.Name = key.Value
	return Function{m, dir}
}

// folder returns the top of the file in a function's folder, which need not have one.
func (p *parser) folder(dir, profile string) (*yaml.Node, error) {
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return nil, fmt.Errorf("there is no folder %s; for a single file, use code", dir)
	}
	if err := CheckFileName(dir); err != nil {
		return nil, err
	}
	text, err := textfile.ReadFile(filepath.Join(dir, FileName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	top, err := p.document(filepath.Join(dir, FileName), text)
	if err != nil {
		return nil, err
	}
	if top.Kind != yaml.MappingNode && top.ShortTag() != "!!null" { // a merge would drop it
		p.bad(top, "the file must be a mapping of keys to values")
	}
	top, _ = p.inProfile(top, profile)
	return top, nil
}

func (p *parser) connection(key, value *yaml.Node, dir string) (c wire.ConnectionSpec) {
	found, _ := p.section(value, "connection "+key.Value, connectionSettings(&c))
	for name, pem := range map[string]*string{"serverCA": &c.CA, "clientCert": &c.Certificate} {
		if *pem == "" {
			continue
		}
		var err error
		if err = checkPath(*pem); err == nil {
			*pem, err = archive.ReadText(os.DirFS(dir), filepath.ToSlash(filepath.Clean(*pem)))
		}
		if err != nil || *pem == "" {
			p.bad(found[name], "connection %s: %s: %v", key.Value, name, cmp.Or(err, fs.ErrNotExist))
		}
	}
	if c.URL == "" && len(found) > 0 {
		p.bad(key, "connection %s: its settings need a url", key.Value)
	}
	return c
}

// Spec returns what the cluster needs to know, without the functions' code. Each function must have
// its name by now.
func (a *App) Spec() (wire.AppSpec, error) {
	spec := wire.AppSpec{
		Functions: map[string]wire.AppFunction{}, Triggers: map[string]wire.TriggerSpec{}, Sources: map[string]wire.AppSource{},
		Connections: a.Connections, Secrets: a.Secrets,
	}
	if len(a.Stacks) > 0 { // a deploy would delete all functions
		return spec, errors.New("the app's stacks have not been translated")
	}
	sources := a.Shared.Sources
	if !a.Whole {
		spec.Only = a.Functions[0].Name
		sources = a.Functions[0].Sources
	}
	for name, s := range sources {
		spec.Sources[name] = wire.AppSource{SourceSpec: s.Spec, Given: s.Given}
	}
	maps.Copy(spec.Triggers, a.Shared.Triggers)
	for _, f := range a.Functions {
		own := Manifest{Domains: f.Domains, Triggers: map[string]wire.TriggerSpec{}}
		for name, t := range f.Triggers {
			if task, _, _ := strings.Cut(t.Function, ":"); task == "" {
				t.Function = f.Name + t.Function
			}
			own.Triggers[name] = t
		}
		for name, t := range a.Shared.Triggers { // a default route must not bypass these either
			if to, _, _ := strings.Cut(t.Function, ":"); to == f.Name {
				own.Triggers[name] = t
			}
		}
		called := own.routeDomains()
		maps.Copy(spec.Triggers, own.Triggers)
		_, taken := spec.Triggers[DefaultRoute(f.Name)]
		if len(f.Domains) > 0 && !called && !taken { // a route for all paths would bypass the authentication of the others
			a.Propose(&spec, DefaultRoute(f.Name), wire.TriggerSpec{Function: f.Name, Route: route.Default, Domains: f.Domains})
		}
		spec.Functions[f.Name] = wire.AppFunction{FunctionSpec: f.FunctionSpec}
	}
	for name, t := range spec.Triggers {
		if t.Route != "" && len(t.Domains) == 0 {
			t.Domains = a.domains
			spec.Triggers[name] = t
		}
	}
	return spec, nil
}

// valueOf returns the value of a key, or nil if n is not a mapping that has it.
func valueOf(n *yaml.Node, key string) *yaml.Node {
	if i := indexOf(follow(n), key); i >= 0 {
		return follow(follow(n).Content[i+1])
	}
	return nil
}

func indexOf(n *yaml.Node, key string) int {
	for i := 0; i+1 < len(n.Content) && n.Kind == yaml.MappingNode; i += 2 {
		if follow(n.Content[i]).Value == key {
			return i
		}
	}
	return -1
}

// mappingOf returns a mapping with one key, at the position of another node.
func mappingOf(at *yaml.Node, key string, value *yaml.Node) *yaml.Node {
	name := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: key, Line: at.Line, Column: at.Column}
	return &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{name, value}, Line: at.Line, Column: at.Column}
}

func (p *parser) clone(n *yaml.Node) *yaml.Node {
	out := *follow(n)
	out.Content = slices.Clone(out.Content)
	p.files[&out] = p.files[follow(n)]
	return &out
}

func (p *parser) without(n *yaml.Node, key string) *yaml.Node {
	out := p.clone(n)
	if i := indexOf(out, key); i >= 0 {
		out.Content = slices.Delete(out.Content, i, i+2)
	}
	return out
}

// merge applies over to base as a merge patch (RFC 7396): mappings are merged by key, null
// removes a key, and all else is replaced. It changes neither.
func (p *parser) merge(base, over *yaml.Node) *yaml.Node {
	base, over = follow(base), follow(over)
	if base.Kind != yaml.MappingNode || over.Kind != yaml.MappingNode {
		return over
	}
	out := p.clone(over)
	out.Content = nil
	for i := 0; i+1 < len(base.Content); i += 2 {
		if indexOf(over, follow(base.Content[i]).Value) < 0 {
			out.Content = append(out.Content, base.Content[i:i+2]...)
		}
	}
	for i := 0; i+1 < len(over.Content); i += 2 {
		key, value := over.Content[i], follow(over.Content[i+1])
		switch old := valueOf(base, follow(key).Value); {
		case old == nil: // a null stays, for the next merge or for an error
			out.Content = append(out.Content, key, value)
		case value.ShortTag() != "!!null":
			out.Content = append(out.Content, key, p.merge(old, value))
		}
	}
	return out
}
