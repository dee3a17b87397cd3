// Package permission defines what a function may do with the cluster's resources. A rule is
// one line of covey.yaml:
//
//	KIND/NAME[@APP][/PREFIX]: [ACTION, …]
//
// NAME may end in "*". Without @APP, it is in the function's own app. PREFIX limits the keys of
// a table or bucket. As in robots.txt (RFC 9309), that of a bucket may have "*" for any text, and a final "$"
// for the end of the key. The package only matches rules; state.View.Permits decides.
package permission

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Action is something that a function does with a resource.
type Action string

// The actions. Any other action on a resource includes Describe.
const (
	// Describe learns that a resource exists, and reads its settings.
	Describe Action = "describe"
	Send     Action = "send"
	// Receive takes messages from a queue, and deletes or postpones them. It reads the records of a stream.
	Receive Action = "receive"
	// Manage creates, changes and deletes a queue or a typed table, and purges a queue. It stops, pauses, resumes and deletes a function's executions.
	Manage Action = "manage"
	Get    Action = "get"
	Put    Action = "put"
	Delete Action = "delete"
	// Scan lists keys, and for a table also their values.
	Scan Action = "list"
	// Invoke calls a function. It also follows and cancels the function's calls, and stops its executions.
	Invoke Action = "invoke"
	// Inspect lists a durable function's executions and reads their histories.
	Inspect Action = "inspect"
	// Callback answers the callbacks that they wait for.
	Callback Action = "callback"
	// Push sends to the WebSockets of a function's routes, describes them and closes them.
	Push Action = "push"
	// Call uses one of AWS's services that a connection of the app passes on.
	Call Action = "call"
)

// Service is the kind of AWS's services, by their signing names. They belong to no app, so no app can grant them.
const Service = "service"

// MaxRules and maxRule bound a list, which every node keeps in memory.
const (
	MaxRules = 100
	maxRule  = 512
)

// Actions returns the actions on a kind of resource, or nil for an unknown kind.
func Actions(kind string) []Action {
	switch kind {
	case "queue":
		return []Action{Send, Receive, Manage, Describe}
	case "stream":
		return []Action{Send, Receive, Describe}
	case "topic", "bus", "connection":
		return []Action{Send}
	case "table":
		return []Action{Get, Put, Delete, Scan, Manage, Describe}
	case "bucket":
		return []Action{Get, Put, Delete, Scan, Describe}
	case "function":
		return []Action{Invoke, Inspect, Callback, Manage, Push}
	case Service:
		return []Action{Call}
	}
	return nil
}

// All returns the list that allows every action on every resource of an app.
func All() (l List) {
	for _, kind := range []string{"queue", "topic", "bus", "stream", "connection", "table", "bucket", "function"} {
		l = append(l, Rule{Kind: kind, Name: "*", Actions: Actions(kind)}.String())
	}
	return l
}

// Request is one action on one resource.
type Request struct {
	Kind, Name string
	// App is empty for the app that the list belongs to.
	App string
	// Key is that of an item or object, or the prefix of a listing.
	Key string
	// Pattern means that Key is a rule's prefix, and so stands for many keys.
	Pattern bool
	Action  Action
}

// Rule is a parsed line of a list.
type Rule struct {
	Kind, Name, App, Prefix string
	Actions                 []Action
}

var name = regexp.MustCompile(`^([\w.-]+\*?|\*)(@[a-z0-9-]+)?$`)

// Parse validates the syntax of a rule. Brackets and commas around its actions are optional.
func Parse(text string) (Rule, error) {
	r := split(text)
	known := Actions(r.Kind)
	switch {
	case strings.ContainsAny(text, "\n\r"):
		return r, errors.New("a permission must be one line")
	case len(r.Actions) == 0 || !name.MatchString(strings.TrimSuffix(r.Name+"@"+r.App, "@")):
		return r, fmt.Errorf("%q is not KIND/NAME: ACTIONS, such as queue/orders: send", text)
	case known == nil:
		return r, fmt.Errorf("%q: the kind must be queue, topic, bus, stream, table, bucket, function, connection or service", text)
	case r.Kind == Service && r.App != "":
		return r, fmt.Errorf("%q: a function reaches a service only through its own app's connection; leave out @%s", text, r.App)
	case r.Prefix != "" && !slices.Contains(known, Get):
		return r, fmt.Errorf("%q: only tables and buckets take a key prefix; for another app, write NAME@APP", text)
	case strings.HasSuffix(r.Prefix, "*"), r.Kind == "table" && strings.Contains(r.Prefix, "*"):
		return r, fmt.Errorf("%q: a key prefix needs no wildcards; it matches every key that starts with it", text)
	}
	for _, a := range r.Actions {
		if !slices.Contains(known, a) {
			return r, fmt.Errorf("%q: the actions on a %s are %s", text, r.Kind, join(known))
		}
	}
	return r, nil
}

// split parses a rule without validating it.
func split(text string) (r Rule) {
	at := strings.LastIndexByte(text, ':')
	if at < 0 {
		return r
	}
	for action := range strings.FieldsFuncSeq(text[at+1:], func(c rune) bool { return strings.ContainsRune("[], ", c) }) {
		r.Actions = append(r.Actions, Action(action))
	}
	r.Kind, text, _ = strings.Cut(text[:at], "/")
	text, r.Prefix, _ = strings.Cut(text, "/")
	r.Name, r.App, _ = strings.Cut(text, "@")
	return r
}

// Resource returns the part of the rule before its actions.
func (r Rule) Resource() string {
	text := r.Kind + "/" + r.Name
	if r.App != "" {
		text += "@" + r.App
	}
	if r.Prefix != "" {
		text += "/" + r.Prefix
	}
	return text
}

// String returns the rule's canonical text.
func (r Rule) String() string {
	if len(r.Actions) == 1 {
		return r.Resource() + ": " + string(r.Actions[0])
	}
	return r.Resource() + ": [" + join(r.Actions) + "]"
}

func join(actions []Action) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(actions), "[]"), " ", ", ")
}

// Allows reports whether the rule covers q. If q.Name ends in "*", the rule must cover every
// name that it stands for.
func (r Rule) Allows(q Request) bool {
	stem, wild := strings.CutSuffix(r.Name, "*")
	otherName := q.Name != stem && !(wild && strings.HasPrefix(q.Name, stem))
	if r.Kind != q.Kind || r.App != q.App || otherName {
		return false
	}
	return q.Action == Describe || slices.Contains(r.Actions, q.Action) && r.coversKey(q)
}

// HasPattern reports whether the rule selects keys by more than their start.
func (r Rule) HasPattern() bool {
	return r.Kind == "bucket" && (strings.Contains(r.Prefix, "*") || strings.HasSuffix(r.Prefix, "$"))
}

func (r Rule) coversKey(q Request) bool {
	if r.Kind != "bucket" {
		return strings.HasPrefix(q.Key, r.Prefix)
	}
	pattern, anchored := strings.CutSuffix(r.Prefix, "$")
	key, whole := q.Key, q.Action != Scan
	if q.Pattern {
		key, whole = strings.CutSuffix(key, "$")
	}
	if anchored && !whole {
		return false
	}
	part, pattern, more := strings.Cut(pattern, "*")
	rest, ok := strings.CutPrefix(key, part)
	for ok && more {
		part, pattern, more = strings.Cut(pattern, "*")
		if anchored && !more {
			return strings.HasSuffix(rest, part)
		}
		_, rest, ok = strings.Cut(rest, part)
	}
	return ok && (!anchored || rest == "")
}

// Requests returns the widest request of each of the rule's actions.
func (r Rule) Requests() (all []Request) {
	for _, a := range r.Actions {
		all = append(all, Request{Kind: r.Kind, Name: r.Name, App: r.App, Key: r.Prefix, Pattern: true, Action: a})
	}
	return all
}

// Rule returns the rule that allows q and little else.
func (q Request) Rule() Rule {
	return Rule{Kind: q.Kind, Name: q.Name, App: q.App, Prefix: q.Key, Actions: []Action{q.Action}}
}

// List holds rules as text. A nil *List stands for a function without a list.
type List []string

// Validate reports every invalid rule.
func (l List) Validate() error {
	if len(l) > MaxRules {
		return fmt.Errorf("the list has %d permissions; the limit is %d", len(l), MaxRules)
	}
	var errs []error
	for _, text := range l {
		if len(text) > maxRule {
			return fmt.Errorf("a permission must be one line of at most %d bytes", maxRule)
		}
		_, err := Parse(text)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// Rules returns the rules of a valid list.
func (l List) Rules() (all []Rule) {
	for _, text := range l {
		all = append(all, split(text))
	}
	return all
}

// Match returns the first rule of a valid list that allows q.
func (l List) Match(q Request) (Rule, bool) {
	for _, text := range l {
		if strings.HasPrefix(text, q.Kind) {
			if r := split(text); r.Allows(q) {
				return r, true
			}
		}
	}
	return Rule{}, false
}
