package cloudformation

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/project/manifest"
)

// Choices are what the owner adds to an app's stacks. A parameter's name or a logical ID may start with STACK:,
// and otherwise applies to each stack of Templates that has it. Without Templates, it applies to each of the app's.
type Choices struct {
	Templates            []Template
	Parameters, Domains  map[string]string
	Secrets, Skip, Waive []string
	// Plain names the parameters whose values may be committed, whatever they look like.
	Plain []string
	// ConfigEnv applies to each of those stacks that has a samconfig.toml.
	ConfigEnv string
}

// Template is a path in the project, with the name of its stack or "".
type Template struct{ Stack, Path string }

var (
	secretWord = regexp.MustCompile(`(?i)secret|passw|token|credential|key`)
	tableKey   = regexp.MustCompile(`(?i)(partition|sort|range|primary)[_-]?key`)
	// passwordInValue matches a URL or a connection string with a password, and a private key.
	passwordInValue = regexp.MustCompile(`(?i)://[^/\s]*:[^\s]+@|\b(password|pwd)=[^;&\s]|PRIVATE KEY-----`)
)

// looksSecret reports whether a parameter of that name often holds credentials, although it may lack NoEcho.
func looksSecret(name string) bool {
	return secretWord.MatchString(tableKey.ReplaceAllString(name, ""))
}

// Choose returns the stacks of an input with the choices. Without any stack or template, it adds the one that [Find] returns.
// The result has no value that a NoEcho parameter gets or that holds a password, nor that of a parameter whose name
// suggests a secret and that can be one.
func Choose(in Input, c Choices) ([]manifest.Stack, error) {
	in.Architecture = ""
	in.Stacks = cloneStacks(in.Stacks)
	if len(in.Stacks)+len(c.Templates) == 0 {
		found, err := Find(in.Project)
		if err != nil {
			return nil, err
		}
		c.Templates = []Template{{Path: found}}
	}
	alone := len(in.Stacks) == 0 && len(c.Templates) == 1
	var scope []string
	for _, added := range c.Templates {
		name, err := in.addStack(added, alone, cmp.Or(c.ConfigEnv, defaultEnvironment))
		if err != nil {
			return nil, err
		}
		scope = append(scope, name)
	}
	if scope == nil {
		for _, s := range in.Stacks {
			scope = append(scope, s.Name)
		}
	}
	if err := in.setConfigEnv(c.ConfigEnv, scope); err != nil {
		return nil, err
	}
	// A first import tells which stacks know each name.
	trial := in
	trial.Stacks = cloneStacks(in.Stacks)
	c.apply(trial.Stacks, scope, func(input) bool { return true })
	t := run(trial)
	if len(c.Waive) > 0 { // new waivers replace those whose settings have changed
		for i, s := range in.Stacks {
			in.Stacks[i].Waive = slices.DeleteFunc(s.Waive, func(name string) bool { return !t.used[input{s.Name, waiveInput, name}] })
		}
	}
	for _, key := range c.apply(in.Stacks, scope, func(key input) bool { return t.used[key] }) {
		if !c.isPlain(key.stack, key.name) {
			in.hideIfSecret(key, t)
		}
	}
	return in.Stacks, nil
}

func cloneStacks(stacks []manifest.Stack) []manifest.Stack {
	clone := func(m map[string]string) map[string]string { return maps.Collect(maps.All(m)) }
	stacks = slices.Clone(stacks)
	for i := range stacks {
		s := &stacks[i]
		s.Parameters, s.Domains, s.Names = clone(s.Parameters), clone(s.Domains), clone(s.Names)
		s.Secrets, s.Skip, s.Waive = slices.Clone(s.Secrets), slices.Clone(s.Skip), slices.Clone(s.Waive)
	}
	return stacks
}

var notInStackName = regexp.MustCompile(`[^A-Za-z0-9]+`)

// stemOf returns what a template's file says about its stack: billing for billing.yaml and template.billing.yaml, or else template.
func stemOf(file string) string {
	for part := range strings.SplitSeq(strings.TrimSuffix(path.Base(file), path.Ext(file)), ".") {
		if part != "template" {
			return part
		}
	}
	return "template"
}

// replaces reports whether a template is an earlier one, its build, its source, or the same under another extension.
func (in *Input) replaces(added, earlier string) bool {
	if stemOf(added) != "template" || stemOf(earlier) != "template" || added == earlier {
		return added == earlier
	}
	_, err := fs.Stat(in.Project, earlier)
	return SourceFolder(added) == SourceFolder(earlier) && (path.Dir(added) != path.Dir(earlier) || errors.Is(err, fs.ErrNotExist))
}

// addStack adds a template unless a stack has it already, or its source. It returns the stack's name.
func (in *Input) addStack(added Template, alone bool, environment string) (string, error) {
	for i, s := range in.Stacks {
		if s.Name == added.Stack || added.Stack == "" && in.replaces(added.Path, s.Template) {
			in.Stacks[i].Template = added.Path
			return s.Name, nil
		}
	}
	stem := stemOf(added.Path)
	folder := SourceFolder(added.Path)
	config, err := readSAMConfig(in.Project, added.Path)
	unreadable := err != nil && len(config.environments) == 0 // the import reports any other error
	configured := ""
	if path.Dir(config.file) == folder && (alone || stem == "template") {
		if unreadable && added.Stack == "" {
			return "", fmt.Errorf("%s may name the stack, but %w; fix it, or pass NAME=%s", config.file, err, added.Path)
		}
		configured = config.stacks[environment]
	}
	generic := stem == "template" || strings.HasPrefix(stem, "cloudformation-template")
	fromCDK := path.Base(path.Dir(added.Path)) == "cdk.out"
	nameless := generic && folder == "."
	if nameless || alone && !fromCDK {
		stem = in.App
	} else if generic {
		stem = path.Base(folder)
	}
	s := manifest.Stack{Template: added.Path, BareNames: alone}
	s.Name = cmp.Or(added.Stack, configured, strings.Trim(notInStackName.ReplaceAllString(stem, "-"), "-"))
	if err := manifest.CheckStackName(s.Name); err != nil {
		return "", fmt.Errorf("%w, and pass NAME=%s", err, added.Path)
	} else if stackIndex(in.Stacks, s.Name) >= 0 {
		return "", fmt.Errorf("the app already has a stack %s; pass NAME=%s", s.Name, added.Path)
	}
	if len(config.environments[defaultEnvironment]) > 0 { // without the file, the defaults must not apply
		s.ConfigEnv = defaultEnvironment
	}
	in.Stacks = append(in.Stacks, cloneStacks([]manifest.Stack{s})...)
	return s.Name, nil
}

func (in *Input) setConfigEnv(name string, scope []string) error {
	found := name == ""
	for i, s := range in.Stacks {
		if config, _ := readSAMConfig(in.Project, s.Template); config.environments[name] != nil && slices.Contains(scope, s.Name) { // the import reports an error
			in.Stacks[i].ConfigEnv = name
			found = true
		}
	}
	if !found {
		return fmt.Errorf("no samconfig.toml has the environment %s; check its spelling", name)
	}
	return nil
}

// apply adds each choice to the stacks in scope that know it, or else to the first, whose import then refuses it. It returns the parameters that it has set.
func (c Choices) apply(stacks []manifest.Stack, scope []string, knows func(input) bool) (parameters []input) {
	each := func(kind string, names []string, set func(s *manifest.Stack, name, given string)) {
		for _, given := range names {
			stack, name, qualified := strings.Cut(given, ":")
			if i := stackIndex(stacks, stack); qualified && i >= 0 {
				set(&stacks[i], name, given)
				continue
			}
			found := false
			for i, s := range stacks {
				if slices.Contains(scope, s.Name) && knows(input{s.Name, kind, given}) {
					set(&stacks[i], given, given)
					found = true
				}
			}
			if !found {
				set(&stacks[stackIndex(stacks, scope[0])], given, given)
			}
		}
	}
	each(parameterInput, slices.Sorted(maps.Keys(c.Parameters)), func(s *manifest.Stack, name, given string) {
		if value := c.Parameters[given]; value == "" || c.isPlain(s.Name, name) || !slices.Contains(s.Secrets, name) {
			s.Secrets = slices.DeleteFunc(s.Secrets, func(other string) bool { return other == name })
			s.Parameters[name] = value
			parameters = append(parameters, input{s.Name, parameterInput, name})
		}
	})
	each(parameterInput, c.Secrets, func(s *manifest.Stack, name, _ string) { hide(s, name) })
	each(domainInput, slices.Sorted(maps.Keys(c.Domains)), func(s *manifest.Stack, name, given string) { s.Domains[name] = c.Domains[given] })
	each(skipInput, c.Skip, func(s *manifest.Stack, name, _ string) { s.Skip = withItem(s.Skip, name) })
	each(waiveInput, c.Waive, func(s *manifest.Stack, name, _ string) { s.Waive = withItem(s.Waive, name) })
	return parameters
}

func stackIndex(stacks []manifest.Stack, name string) int {
	return slices.IndexFunc(stacks, func(s manifest.Stack) bool { return s.Name == name })
}

func (c Choices) isPlain(stack, parameter string) bool {
	return slices.Contains(c.Plain, parameter) || slices.Contains(c.Plain, stack+":"+parameter)
}

// Remarks says which of the given values the stacks lack, and which they have although it may be a secret.
func (c Choices) Remarks(stacks []manifest.Stack) (all []string) {
	for _, given := range slices.Sorted(maps.Keys(c.Parameters)) {
		for _, s := range stacks {
			name := strings.TrimPrefix(given, s.Name+":")
			value := c.Parameters[given]
			harmless := c.isPlain(s.Name, name) || slices.Contains([]string{"", "true", "false"}, value)
			if slices.Contains(s.Secrets, name) {
				all = withItem(all, fmt.Sprintf("%s is taken for a secret, so its value is not saved; if you can commit it, add --plain %[1]s", given))
			} else if s.Parameters[name] == value && looksSecret(name) && !harmless {
				all = withItem(all, fmt.Sprintf("%s has the value of %s, which the translation needs; if that is a secret, do not commit it", manifest.FileName, given))
			}
		}
	}
	return all
}

func hide(s *manifest.Stack, parameter string) {
	delete(s.Parameters, parameter)
	s.Secrets = withItem(s.Secrets, parameter)
}

func withItem(list []string, item string) []string {
	if slices.Contains(list, item) {
		return list
	}
	return append(list, item)
}

// hideIfSecret moves a parameter to its stack's secrets, unless its value can be committed. t has loaded the stacks.
func (in *Input) hideIfSecret(key input, t *translator) {
	i := stackIndex(in.Stacks, key.stack)
	value := in.Stacks[i].Parameters[key.name]
	if value == "" {
		return
	}
	certain := passwordInValue.MatchString(value)
	suspect := looksSecret(key.name) // also for an export or an SSM parameter, which no template declares
	for _, tmpl := range t.templates {
		if tmpl.entry.Name != key.stack {
			continue
		}
		for _, declared := range tmpl.top.child("Parameters").entries() {
			noEcho := declared.child("NoEcho").flag(false)
			switch own := tmpl.parent == nil && declared.key == key.name; {
			case own && value == declared.child("Default").peek():
				return
			case own:
				certain = certain || noEcho
				suspect = suspect && declared.child("AllowedValues") == nil
			case tmpl.parent != nil && (noEcho || looksSecret(declared.key)):
				passed, _ := tmpl.given(declared.key)
				certain = certain || noEcho && passed == value
				partOfSecret := noEcho && strings.Contains(passed, value)
				suspect = suspect || passed == value || partOfSecret
			}
		}
	}
	trial := *in
	trial.Stacks = cloneStacks(in.Stacks)
	hide(&trial.Stacks[i], key.name)
	if certain || suspect && Import(trial).effects() == Import(*in).effects() {
		in.Stacks = trial.Stacks
	}
}

// effects describes what must stay the same if a parameter becomes a secret. It does if only variables use the parameter.
func (r Result) effects() string {
	return fmt.Sprint(r.Addresses, slices.DeleteFunc(r.Notes, func(n Note) bool { return n.Level == Supply }))
}
