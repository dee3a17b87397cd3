package cloudformation

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/cmd/covey/manifest"
)

// This file converts the covey.yaml of builds before 0.1, which held the translation itself. Their names depended on
// the order of the resources, so it pins each one that would now be another.

// Legacy is such a file.
type Legacy struct {
	// App is its name, and Profiles the text of that key.
	App, Profiles string
	// Edited means that a person has changed more than its profiles.
	Edited bool

	record struct {
		Templates, Skip     []string
		Parameters, Origins map[string]string
		Sum                 string
	}
	content translation
}

// translation is what has lasting names in a covey.yaml.
type translation struct {
	App       string
	Sources   map[string]any
	Defaults  struct{ Secrets []string }
	Triggers  map[string]map[string]any
	Functions map[string]struct {
		Secrets  []string
		Triggers map[string]map[string]any
	}
}

var (
	legacyHeader = regexp.MustCompile("(?m)^(# Written by `covey import`.*\n)?# import: (.*)\n")
	// profilesBlock matches the key profiles with the comments above it, and all up to the next key.
	profilesBlock = regexp.MustCompile(`(?m)(^#.*\n)*^["']?profiles["']?[ \t]*:.*\n(([ \t#}].*)?\r?\n)*`)
)

// ReadLegacy returns nil unless a text is such a file.
func ReadLegacy(text string) *Legacy {
	text = strings.ReplaceAll(text, "\r\n", "\n") + "\n"
	l := new(Legacy)
	header := legacyHeader.FindStringSubmatch(text)
	if header == nil || json.Unmarshal([]byte(header[2]), &l.record) != nil || yaml.Unmarshal([]byte(text), &l.content) != nil {
		return nil
	}
	text = strings.Replace(text, header[0], "", 1)
	l.App = l.content.App
	l.Profiles = strings.TrimSpace(profilesBlock.FindString(text))
	filled := slices.DeleteFunc(strings.Split(profilesBlock.ReplaceAllString(text, ""), "\n"), func(line string) bool { return strings.TrimSpace(line) == "" })
	l.Edited = l.record.Sum != fmt.Sprintf("%.6x", sha256.Sum256([]byte(strings.Join(filled, "\n"))))
	return l
}

// Convert is [Choose] for the file's stacks. It also returns the sources that the file has and the result lacks.
func (l *Legacy) Convert(in Input, c Choices) (_ []manifest.Stack, missing []string, err error) {
	in.Architecture = ""
	in.Stacks = l.stacks(in)
	earlier := Choices{Parameters: l.record.Parameters, Skip: l.record.Skip}
	// The file does not say whether a NoEcho parameter had a value, but its function had a secret of that name.
	for _, tmpl := range run(in, nil).templates {
		for _, declared := range tmpl.top.child("Parameters").entries() {
			if tmpl.parent == nil && declared.child("NoEcho").flag(false) && l.hadValue(declared.key) {
				earlier.Secrets = append(earlier.Secrets, tmpl.stack+":"+declared.key)
			}
		}
	}
	for _, choices := range []Choices{earlier, c} {
		if in.Stacks, err = Choose(in, choices); err != nil {
			return nil, nil, err
		}
	}
	t := run(in, l) // it adds to the stacks' names
	var now translation
	if t.File == "" || yaml.Unmarshal([]byte(t.File), &now) != nil {
		return in.Stacks, nil, nil // the import reports why
	}
	l.keepTriggers(t, now)
	for _, name := range slices.Sorted(maps.Keys(l.content.Sources)) {
		if t.sources[name] == nil {
			missing = append(missing, name)
		}
	}
	return in.Stacks, missing, nil
}

func (l *Legacy) stacks(in Input) (all []manifest.Stack) {
	taken := map[string]int{}
	for _, template := range l.record.Templates {
		s := manifest.Stack{Name: l.App, Template: template, BareNames: true}
		if len(l.record.Templates) > 1 {
			stem, _, _ := strings.Cut(path.Base(template), ".")
			s.Name += "-" + notInStackName.ReplaceAllString(strings.ToLower(stem), "-")
		}
		taken[s.Name]++
		if n := taken[s.Name]; n > 1 {
			s.Name += fmt.Sprint("-", n)
		}
		if config, _ := readSAMConfig(in.Project, template); len(config.environments[defaultEnvironment]) > 0 { // the import reports an error
			s.ConfigEnv = defaultEnvironment
		}
		all = append(all, s)
	}
	return all
}

func (l *Legacy) hadValue(parameter string) bool {
	if origin := l.record.Origins[parameter]; origin != "" {
		return origin == "--parameter"
	}
	for name := range l.content.Functions {
		if slices.Contains(slices.Collect(maps.Values(l.secretsOf(name))), parameter) {
			return true
		}
	}
	return false
}

// secretsOf maps a function's variables to their secrets.
func (l *Legacy) secretsOf(function string) map[string]string {
	all := map[string]string{}
	for _, entry := range slices.Concat(l.content.Defaults.Secrets, l.content.Functions[function].Secrets) {
		variable, name, renamed := strings.Cut(entry, "=")
		if !renamed {
			name = variable
		}
		all[variable] = name
	}
	return all
}

// keepLegacyName pins the name that the earlier format gave a function or a source: the first free one of NAME, NAME-2 and so on.
func (t *translator) keepLegacyName(entry *manifest.Stack, derived target, wanted, suffix string) {
	earlier := target{derived.kind, shorten(wanted, suffix)}
	for i := 2; t.taken[earlier.String()] != nil && t.spend(nodeCost); i++ {
		earlier.name = shorten(wanted, fmt.Sprintf("-%d%s", i, suffix))
	}
	_, isSource := t.legacy.content.Sources[earlier.String()]
	_, isFunction := t.legacy.content.Functions[earlier.name]
	existed := isSource || isFunction && derived.kind == "function"
	if existed && earlier != derived {
		entry.Names[derived.String()] = earlier.name
	}
}

func (t *translator) keepLegacySecret(entry *manifest.Stack, derived target, f *function, variable string) {
	earlier := t.legacy.secretsOf(f.name)[variable]
	if mayShare := len(t.Stacks) > 1; earlier != "" && (earlier != derived.name || mayShare) {
		entry.Names[derived.String()] = earlier
	}
}

// keepLegacyStored lets stacks go on sharing a secret or a parameter that several of them define.
func (t *translator) keepLegacyStored(r *resource, derived target) {
	for _, other := range t.stored {
		if other.claim.derived == derived && other.template.entry != r.template.entry {
			r.template.entry.Names[derived.String()] = derived.name
			other.template.entry.Names[derived.String()] = derived.name
			other.claim.chosen = true
		}
	}
}

// keepLegacyPrefix pins the path below which the earlier format served an API that overlapped another: /NAME, /NAME-2 and so on.
func (t *translator) keepLegacyPrefix(a *api) {
	s := a.site
	if len(s.addresses)+len(s.behind) > 0 {
		return
	}
	// served counts the endpoints that the file has below a prefix.
	served := func(prefix string) (n int) {
		for _, e := range a.endpoints {
			for _, settings := range t.legacy.content.Functions[e.function.name].Triggers {
				if t.spend(16) && settings["route"] == e.below(prefix).pattern() {
					n++
				}
			}
		}
		return n
	}
	name := s.resource.id
	if a.urlOf != nil {
		name = a.urlOf.name
	}
	for i := range t.apis {
		prefix := "/" + shorten(name, "")
		if i > 0 {
			prefix = "/" + shorten(name, fmt.Sprint("-", i+1))
		}
		if n := served(prefix); n > 0 && n >= served("") {
			s.resource.template.entry.Domains[s.id()] = prefix
			s.addresses = []address{{prefix: prefix}}
			return
		}
	}
}

// keepTriggers pins the name of each trigger that can have a backlog. It matches equal settings first, and then equal sources.
func (l *Legacy) keepTriggers(t *translator, now translation) {
	of := func(file translation, each *trigger) map[string]map[string]any {
		if each.to.kind == "function" {
			return file.Functions[each.to.name].Triggers
		}
		return file.Triggers
	}
	kept := map[*trigger]bool{}
	for _, exactly := range []bool{true, false} {
		for _, each := range t.triggers {
			source := each.settings.keys[0]
			if kept[each] || source == "route" {
				continue
			}
			settings, earlier := of(now, each)[each.name], of(l.content, each)
			for _, name := range slices.Sorted(maps.Keys(earlier)) {
				alike := earlier[name][source] == settings[source] && earlier[name]["to"] == settings["to"]
				if !alike || exactly && !reflect.DeepEqual(earlier[name], settings) {
					continue
				}
				if name != each.name {
					each.at.tmpl.entry.Names["trigger/"+each.name] = name
				}
				kept[each] = true
				delete(earlier, name)
				break
			}
		}
	}
}
