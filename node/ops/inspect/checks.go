package inspect

import (
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	seeLog       = "see the node's log"
	checkNetwork = "run `covey doctor`, and check the firewalls and the MTU"
)

// check is one result of [checkNode] or [checkCluster]. It has no severity if it has passed.
type check struct {
	wire.Alert
	// Node is empty if the check concerns the cluster.
	Name, Node string
}

// checks is the one list behind the status, the doctor, readiness and the console.
type checks []check

// add records a problem.
func (c *checks) add(name, severity, text, remedy string) {
	c.include(name, wire.Alert{Severity: severity, Text: text, Remedy: remedy})
}

func (c *checks) include(name string, alerts ...wire.Alert) {
	for _, a := range alerts {
		*c = append(*c, check{Name: name, Alert: a})
	}
}

// errors records a problem for each error that is not nil.
func (c *checks) errors(name, severity string, errs ...error) {
	c.include(name, alerts(severity, seeLog, errs...)...)
}

// pass records that a check has passed, unless it has found a problem.
func (c *checks) pass(name, text string) {
	if !slices.ContainsFunc(*c, func(other check) bool { return other.Name == name }) {
		c.add(name, "", text, "")
	}
}

// of attributes the checks to a node.
func (c checks) of(node string) checks {
	for i := range c {
		c[i].Node = node
	}
	return c
}

// problems returns what has not passed, the most urgent first. It names together the nodes that
// have the same problem, as all do in an outage.
func (c checks) problems() (all []wire.Alert) {
	nodes := map[wire.Alert][]string{}
	for _, one := range c {
		if one.Severity != "" && nodes[one.Alert] == nil {
			all = append(all, one.Alert)
		}
		nodes[one.Alert] = append(nodes[one.Alert], one.Node)
	}
	for i, a := range all {
		if names := someOf(slices.Compact(slices.Sorted(slices.Values(nodes[a])))); names != "" {
			all[i].Text = names + ": " + a.Text
		}
	}
	slices.SortStableFunc(all, func(a, b wire.Alert) int { return strings.Compare(a.Severity, b.Severity) }) // critical first
	return all
}

// someOf names the first few, and counts the rest.
func someOf(names []string) string {
	const most = 12
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// findings returns all checks, by node.
func (c checks) findings() (all []wire.Finding) {
	results := map[string]string{"": wire.ResultOK, wire.Warning: wire.ResultWarning, wire.Critical: wire.ResultFailed}
	for _, one := range c {
		all = append(all, wire.Finding{Node: one.Node, Check: one.Name, Result: results[one.Severity], Detail: one.Text, Fix: one.Remedy})
	}
	slices.SortStableFunc(all, func(a, b wire.Finding) int { return strings.Compare(a.Node, b.Node) })
	return all
}

// alerts converts the errors that are not nil. fallback is the remedy of those that have none.
func alerts(severity, fallback string, errs ...error) (all []wire.Alert) {
	for _, err := range errs {
		if err != nil {
			problem, remedy := errdefs.Explain(err, fallback)
			all = append(all, wire.Alert{Severity: severity, Text: problem, Remedy: remedy})
		}
	}
	return all
}
