package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// barWidth is the width in columns of the longest step's bar.
const barWidth = 30

// nodeNames maps node IDs to names. If listing the nodes fails, the map is empty and
// IDs are shown instead.
func nodeNames(ctx context.Context, c *client.Client) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	names := map[string]string{}
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return names
	}
	for _, n := range nodes {
		names[n.ID] = n.Name
	}
	return names
}

// timeline prints a call record in human-readable form.
func timeline(w io.Writer, r *wire.Record, names map[string]string) error {
	node := func(id string) string {
		if name := names[id]; name != "" {
			return name
		}
		return id
	}
	t := newTable("request", r.RequestID)
	t.row("function", fmt.Sprintf("%s/%s:%d", r.App, r.Function, r.Version))
	t.row("caller", r.Caller)
	if r.Method != "" {
		t.row("http", fmt.Sprintf("%s %s, status %d", r.Method, r.Path, r.Status))
	}
	if r.Queue != "" {
		t.row("queue", fmt.Sprintf("%s, attempt %d", r.Queue, r.EarlierAttempts+1))
	}
	if r.Keyed {
		t.row("key", "the call's key selected the version of a split alias and, with affinity, the node")
	}
	t.row("received", fmt.Sprintf("%s on node %s", r.Start.Local().Format("2006-01-02 15:04:05.000"), node(r.Entry)))
	t.row("outcome", fmt.Sprintf("%s after %s", r.Outcome, millis(r.Took)))
	if r.Disconnected {
		t.row("note", "the caller had stopped waiting, and did not get this outcome")
	}
	if r.Error != "" {
		t.row("error", r.Error)
	}
	t.row("path", pathSummary(r, node))
	t.row("body", fmt.Sprintf("%s in, %s out", size(r.BytesIn), size(r.BytesOut)))
	if r.Usage.Billed > 0 {
		t.row("charged", fmt.Sprintf("%s billed, %s CPU, %s of %s memory", millis(r.Usage.Billed), millis(r.Usage.CPU),
			size(r.Usage.MemoryPeak), size(r.Usage.MemoryLimit)))
	}
	if err := t.write(w); err != nil {
		return err
	}
	for i := range r.Attempts {
		if err := showAttempt(w, i+1, &r.Attempts[i], node); err != nil {
			return err
		}
	}
	return nil
}

// pathSummary summarizes the attempts in one line.
func pathSummary(r *wire.Record, node func(string) string) string {
	if len(r.Attempts) == 0 {
		return "not sent: the call ended before a node was chosen"
	}
	var refused, broken int
	for _, at := range r.Attempts {
		switch {
		case at.Error == "", at.TimedOut:
		case at.Started:
			broken++
		default:
			refused++
		}
	}
	last := r.Attempts[len(r.Attempts)-1]
	var parts []string
	if refused > 0 {
		parts = append(parts, fmt.Sprintf("%d refused", refused))
	}
	if broken > 0 {
		parts = append(parts, fmt.Sprintf("%d interrupted", broken))
	}
	switch {
	case last.TimedOut:
		parts = append(parts, "timed out on node "+node(last.Node))
	case last.Error != "":
		parts = append(parts, "no node completed the call")
	case last.Node == r.Entry:
		parts = append(parts, "ran on the receiving node")
	default:
		parts = append(parts, "forwarded to node "+node(last.Node))
	}
	if n := len(r.Attempts); n > 1 {
		return fmt.Sprintf("%d attempts: %s", n, strings.Join(parts, ", "))
	}
	return strings.Join(parts, ", ")
}

// showAttempt prints one attempt, with each step's start offset, duration, description
// and bar.
func showAttempt(w io.Writer, number int, at *wire.AttemptRecord, node func(string) string) error {
	state := "warm"
	switch {
	case at.TimedOut:
		state = "timed out"
	case at.Error != "" && at.Started:
		state = "interrupted"
	case at.Error != "":
		state = "refused"
	case at.Cold:
		state = "cold start of " + millis(coldTime(at.Steps))
	}
	if _, err := fmt.Fprintf(w, "\nattempt %d on node %s, %s, %s\n  reason: %s\n",
		number, node(at.Node), state, millis(at.Took), reasonText(at.Reason)); err != nil {
		return err
	}
	steps := slices.Clone(at.Steps)
	if rest := unexplained(at); rest > at.Took/50 {
		steps = append(steps, wire.Step{Name: "other", Took: rest})
	}
	var longest wire.Duration
	for _, s := range steps {
		longest = max(longest, s.Took)
	}
	t := &table{}
	var begin wire.Duration
	for _, s := range steps {
		t.row("  "+s.Name, "+"+millis(begin), millis(s.Took), stepText(s.Name, number), bar(s.Took, longest))
		begin += s.Took
	}
	if err := t.write(w); err != nil {
		return err
	}
	if at.Error == "" {
		return nil
	}
	started := "the function did not start"
	if at.TimedOut {
		started = "the function started"
	} else if at.Started {
		started = "the function may have started"
	}
	_, err := fmt.Fprintf(w, "  failed: %s (%s)\n", at.Error, started)
	return err
}

// coldTime returns the time that the call waited for an instance to start.
func coldTime(steps []wire.Step) (sum wire.Duration) {
	for _, s := range steps {
		switch s.Name {
		case "fetch", "spawn", "handshake", "init":
			sum += s.Took
		}
	}
	return sum
}

// unexplained returns the part of an attempt that no step accounts for. Placement
// precedes the attempt, so it is excluded.
func unexplained(at *wire.AttemptRecord) wire.Duration {
	if len(at.Steps) == 0 {
		return 0
	}
	rest := at.Took
	for _, s := range at.Steps {
		if s.Name != "place" {
			rest -= s.Took
		}
	}
	return rest
}

// reasonText explains a placement reason. Unknown reasons from newer nodes are shown as
// is.
func reasonText(reason string) string {
	text := map[string]string{
		"warm":     "the receiving node had a free warm instance",
		"soonest":  "of the warm nodes, this one should answer first, by its calls in flight and its round trip",
		"start":    "no warm node should answer sooner than a new instance on this one",
		"kept":     "the receiving node had capacity",
		"stopping": "only this node could run the nested call, although it was stopping",
		"last-hop": "the call could not be forwarded again",
		"only":     "no other eligible node remained",
		"key":      "the call's key maps to this node",
		"session":  "the client's cookie or header names an instance on this node",
		"leased":   "an event runs on the node that took it from the queue",
		"probe":    "the function had been failing on this node, and the call tested whether it has recovered",
		"wait":     "no node had free memory, so the call waited on the receiving node",
	}[reason]
	if text == "" {
		return cell(reason)
	}
	return reason + ": " + text
}

// stepText describes a step.
func stepText(name string, attempt int) string {
	if name == "place" && attempt > 1 {
		return "earlier attempts, and choosing a node"
	}
	return cell(map[string]string{
		"place":     "choosing a node",
		"queue":     "waiting for a free instance",
		"fetch":     "fetching and unpacking the code",
		"spawn":     "starting a sandboxed process",
		"handshake": "waiting for the process to respond",
		"init":      "initializing the function",
		"start":     "starting an instance",
		"run":       "running the function",
		"hop":       "round trip to the other node",
		"other":     "unattributed, such as waiting for a CPU",
	}[name])
}

// bar draws a step's duration relative to the longest.
func bar(d, longest wire.Duration) string {
	if longest <= 0 || d <= 0 {
		return ""
	}
	return strings.Repeat("#", max(1, int(barWidth*d/longest)))
}
