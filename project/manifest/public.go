package manifest

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/node/client/wire"
)

// This file decides who may call a route that the owner has not written, because it comes from another platform's
// files or from the key domains. Such a route is private until the owner lists it under the key public.

// arrow separates the requests of a line from their target.
const arrow = " -> "

// Proposal is what a translator knows about access to one of its routes. It cannot make that route public.
type Proposal struct {
	// Guard describes a protection that Covey cannot apply. Unless it is empty, the route stays private even if it is listed.
	Guard string
	// Revision ends the route's line. It changes with the rules of its authorizer, if the translator knows those.
	Revision string
}

// ProposedRoute is one line that the key public needs, for strangers to reach a route on one host.
type ProposedRoute struct {
	Proposal
	// Line has the form [METHOD ][HOST]/PATH -> TARGET.
	Line string
	// Trigger is the route's name.
	Trigger string
}

// Propose adds a private route to the spec, which [App.Publish] opens if the owner lists it.
func (a *App) Propose(spec *wire.AppSpec, name string, t wire.TriggerSpec) {
	t.Auth = "private"
	spec.Triggers[name] = t
	if a.proposals == nil {
		a.proposals = map[string]Proposal{}
	}
	a.proposals[name] = Proposal{}
}

// Proposed returns the lines of the spec's proposed routes, whether or not they are listed. Call it before Publish.
func (a *App) Proposed(spec *wire.AppSpec) (all []ProposedRoute) {
	for _, name := range slices.Sorted(maps.Keys(a.proposals)) {
		t, found := spec.Triggers[name]
		if !found {
			continue
		}
		for _, host := range hostsOf(t) {
			for _, line := range a.linesOn(host, name, t) {
				all = append(all, ProposedRoute{Proposal: a.proposals[name], Line: line, Trigger: name})
			}
		}
	}
	return all
}

// Publish opens the spec's proposed routes on the hosts for which Public lists them. No other code makes a proposed
// route public. It returns an error if a listed route would also lead strangers to a handler that is not listed.
func (a *App) Publish(spec *wire.AppSpec) error {
	for _, name := range slices.Sorted(maps.Keys(a.proposals)) {
		t, found := spec.Triggers[name]
		if !found || a.proposals[name].Guard != "" {
			continue
		}
		var listed, unlisted []string
		for _, host := range hostsOf(t) {
			switch missing := slices.DeleteFunc(a.linesOn(host, name, t), a.Lists); {
			case len(missing) == 0:
				listed = append(listed, host)
			case a.Lists(a.linesOn(host, name, t)[0]):
				return fmt.Errorf("the public route %s would also lead to these functions, which need no key and which %s does not list under public:\n  %s\n"+
					"give them a key, or list them", name, FileName, strings.Join(missing, "\n  "))
			default:
				unlisted = append(unlisted, host)
			}
		}
		private := withoutAuthorizer(t)
		if listed == nil {
			spec.Triggers[name] = private
			continue
		}
		if unlisted != nil { // a new host must not close the others
			t.Domains = listed
			private.Domains = unlisted
			// A deploy that does not prune would leave this trigger behind. Its only proposed route is for all paths,
			// so no wider one gets the requests instead.
			if spec.Only == "" || spec.Prune {
				spec.Triggers[fmt.Sprintf("%.48s.private-%.3x", name, sha256.Sum256([]byte(name)))] = private
			}
		}
		if t.Authorizer == "" {
			t.Auth = "public"
		}
		spec.Triggers[name] = t
	}
	return nil
}

// Lists reports whether Public has a line.
func (a *App) Lists(line string) bool { return slices.Contains(a.Public, line) }

// PublicLines returns the lines that stand for a route under the key public, one for each host.
func PublicLines(t wire.TriggerSpec) (all []string) {
	for _, host := range hostsOf(t) {
		all = append(all, lineOf(host, t))
	}
	return all
}

// linesOn returns the line of a route on a host, and then those of the handlers behind it that check no key.
func (a *App) linesOn(host, name string, t wire.TriggerSpec) []string {
	all := []string{lineOf(host, t) + a.proposals[name].Revision}
	for _, h := range a.keyless[t.Function] {
		all = append(all, lineOf(host, wire.TriggerSpec{Route: h.Route, Function: t.Function + "." + h.Name}))
	}
	return all
}

func lineOf(host string, t wire.TriggerSpec) string {
	pattern := strings.Replace(t.Route, route.Default, "/{path*}", 1)
	method, path, _ := strings.Cut(pattern, "/")
	target := t.Function
	if t.StaticBucket != "" {
		target = "bucket/" + t.StaticBucket
	}
	if t.Authorizer != "" {
		target += " behind " + t.Authorizer
	}
	return method + host + "/" + path + arrow + target
}

// hostsOf returns a route's domains, where "" stands for the app's own address.
func hostsOf(t wire.TriggerSpec) []string {
	if len(t.Domains) == 0 {
		return []string{""}
	}
	return t.Domains
}

// withoutAuthorizer returns a route as a private one. A proposed route can only have an authorizer that asks for no
// credentials, such as a filter of addresses.
func withoutAuthorizer(t wire.TriggerSpec) wire.TriggerSpec {
	t.Auth = "private"
	t.Authorizer = ""
	t.AuthorizerType = ""
	t.AuthorizerPayload = ""
	t.AuthorizerStage = ""
	t.AuthorizerPrefix = ""
	return t
}

func checkPublicLine(line string) error {
	requests, target, _ := strings.Cut(line, arrow)
	if !strings.Contains(requests, "/") || target == "" {
		return fmt.Errorf("%q must have the form [METHOD ][HOST]/PATH -> TARGET; `covey deploy --dry-run` prints the lines", line)
	}
	return nil
}

// scopeOf returns the mapping in a file that belongs to a profile, or to none. It is nil for an unknown profile.
func scopeOf(top *yaml.Node, profile string) *yaml.Node {
	if profile == "" {
		return top
	}
	return valueOf(cmp.Or(valueOf(top, "profiles"), new(yaml.Node)), profile)
}

func statesPublic(top *yaml.Node, profile string) bool {
	scope := scopeOf(top, profile)
	return scope != nil && valueOf(scope, "public") != nil
}

// allowEmptyPublic reads a key public whose last line has been deleted as an empty list.
func allowEmptyPublic(scope *yaml.Node) {
	if n := valueOf(scope, "public"); n != nil && n.ShortTag() == "!!null" {
		*n = yaml.Node{Kind: yaml.SequenceNode}
	}
}

// PublicYAML returns the key public with some lines.
func PublicYAML(lines []string) string {
	list := withLines(nil, lines)
	text, _ := encode(mappingOf(list, "public", list)) // it has only strings
	return string(text)
}

// AddPublic adds the lines that the key public lacks to the text of the file at path. With a profile it changes only
// that profile's own list, so that no other environment opens. It keeps the comments.
func AddPublic(path string, text []byte, profile string, lines []string) ([]byte, error) {
	p := newParser(path)
	key := "public"
	if profile != "" {
		key = "profiles"
	}
	_, end := spanOf(text, key) // a comment after that stays where it is, and must not become part of the value
	top, err := p.document(path, text[:end])
	if err != nil {
		return nil, err
	}
	scope := scopeOf(top, profile)
	if scope == nil {
		return nil, fmt.Errorf("there is no profile %q", profile)
	}
	value := withLines(valueOf(scope, "public"), lines)
	if profile != "" {
		value = p.with(valueOf(top, key), profile, p.with(scope, "public", value))
	}
	edited := p.with(top, key, value)
	if top.Style != yaml.FlowStyle { // as JSON has; otherwise the other keys keep their very lines
		edited = mappingOf(value, key, value)
	}
	block, err := encode(edited)
	if err != nil {
		return nil, err
	}
	if top.Style != yaml.FlowStyle {
		block = replaceKey(text, key, string(block))
	}
	if _, err := ParseApp(path, block, profile); err != nil {
		return nil, errors.Join(errors.New("the result would be invalid"), err)
	}
	return block, nil
}

// withLines returns a copy of a list, which may be nil or a single string, with the lines that it lacks.
func withLines(list *yaml.Node, lines []string) *yaml.Node {
	out := &yaml.Node{Kind: yaml.SequenceNode}
	if list != nil && list.Kind == yaml.SequenceNode {
		out.Content = expand(list).Content
	} else if list != nil && list.ShortTag() != "!!null" {
		out.Content = []*yaml.Node{expand(list)}
	}
	for _, line := range lines {
		if !slices.ContainsFunc(out.Content, func(item *yaml.Node) bool { return item.Value == line }) {
			out.Content = append(out.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: line})
		}
	}
	return out
}

// with returns a copy of a mapping, in block style, in which a key has a value. The copy has no anchor, so no alias shares the change.
func (p *parser) with(n *yaml.Node, key string, value *yaml.Node) *yaml.Node {
	out := p.clone(n)
	out.Style = 0
	out.Anchor = ""
	if i := indexOf(out, key); i >= 0 {
		out.Content[i+1] = value
	} else {
		out.Content = append(out.Content, mappingOf(n, key, value).Content...)
	}
	return out
}

// triggersOf returns the triggers in the file of a whole app, by name.
func triggersOf(top *yaml.Node) map[string]*yaml.Node {
	none := new(yaml.Node)
	owners := []*yaml.Node{top}
	for pair := range slices.Chunk(cmp.Or(valueOf(top, "functions"), none).Content, 2) {
		owners = append(owners, pair[len(pair)-1])
	}
	all := map[string]*yaml.Node{}
	for _, owner := range owners {
		for pair := range slices.Chunk(cmp.Or(valueOf(owner, "triggers"), none).Content, 2) {
			all[follow(pair[0]).Value] = follow(pair[len(pair)-1])
		}
	}
	return all
}

// proposalsOf returns a translation's proposals as the owner's overrides leave them.
func (p *parser) proposalsOf(t Translation, translated, own *yaml.Node) map[string]Proposal {
	all := map[string]Proposal{}
	overrides := triggersOf(own)
	for name, n := range triggersOf(translated) {
		if auth := valueOf(n, "auth"); auth != nil {
			p.bad(auth, "a translation cannot set auth")
		}
		override := cmp.Or(overrides[name], new(yaml.Node))
		auth := valueOf(override, "auth")
		inherited := func(key string) bool { return valueOf(n, key) != nil && valueOf(override, key) == nil }
		switch proposal, proposed := t.Proposals[name]; {
		case auth != nil && auth.Value == "public" && slices.ContainsFunc([]string{"route", "domains", "staticBucket"}, inherited):
			all[name] = Proposal{} // that lifts the guard, but the templates still choose what it publishes
		case proposed && cmp.Or(auth, valueOf(override, "authorizer"), valueOf(override, "authorizerIdentity"), valueOf(override, "webhook")) == nil:
			all[name] = proposal
		}
	}
	return all
}

// inlinePublic returns the file of a translated app with auth on its listed routes, in place of the key public. Without
// stacks, those routes are the owner's own. One that is listed for only some of its hosts stays private.
func (p *parser) inlinePublic(a *App, top *yaml.Node) *yaml.Node {
	spec, _ := a.Spec() // the deploy reports its error
	routes := triggersOf(top)
	for name, proposal := range a.proposals {
		t, n := spec.Triggers[name], routes[name]
		if n == nil {
			continue
		}
		unlisted := slices.ContainsFunc(PublicLines(t), func(line string) bool { return !a.Lists(line + proposal.Revision) })
		if unlisted || proposal.Guard != "" {
			for _, key := range []string{"auth", "authorizer", "authorizerPayload", "authorizerStage", "authorizerPrefix"} {
				n.Content = p.without(n, key).Content
			}
		} else if t.Authorizer == "" {
			n.Content = p.with(n, "auth", &yaml.Node{Kind: yaml.ScalarNode, Value: "public"}).Content
		}
	}
	return p.without(top, "public")
}
