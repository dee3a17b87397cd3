package connector

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/printable"
)

// A plugin and its server are not trusted, so all that they report is bounded.
const (
	// maxParts limits the failing parts that a node remembers for a feed, and maxProblems those
	// that it describes.
	maxParts, maxProblems = 256, 4
	// These limit texts, in bytes.
	maxPart, maxText, maxRemedy = 60, 700, 400
	// logsPerMinute limits the log lines about one feed.
	logsPerMinute = 60
	// startGrace is how long a new consumer may wait for its server before it counts as absent.
	startGrace = 30 * time.Second
)

// Problem is a failure of a connection or a feed. Its texts are short and printable.
type Problem struct {
	// Nodes names the nodes that report it, if it is theirs.
	Nodes  []string `json:"nodes,omitempty"`
	Text   string   `json:"text"`
	Remedy string   `json:"remedy,omitempty"`
	// Time is set for an incident.
	Time time.Time `json:"time,omitzero"`
}

func problemOf(err error) Problem {
	text, remedy := errdefs.Explain(err, "")
	return Problem{Text: printable.Text(text, maxText), Remedy: printable.Text(remedy, maxRemedy)}
}

// String returns "NODES: TEXT; REMEDY", after the time of an incident.
func (p Problem) String() string {
	text := strings.TrimSuffix(p.Text+"; "+p.Remedy, "; ")
	if len(p.Nodes) > 0 {
		text = fmt.Sprintf("on %.200s: %s", strings.Join(p.Nodes, ", "), text)
	}
	if !p.Time.IsZero() {
		text = "at " + p.Time.UTC().Format(time.RFC3339) + " " + text
	}
	return text
}

// reports holds the current problems of this node's consumers. Other nodes ask for them, so they
// cost no writes, need no quorum and end with their node.
type reports struct {
	mu     sync.Mutex
	byFeed map[*Feed]*feedReport // guarded by mu, as are their fields
}

type feedReport struct {
	log     zerolog.Logger
	started time.Time
	served  bool
	parts   map[string]Problem
}

// Report is what a node says about its consumer of a feed.
type Report struct {
	// Consuming is false if the server has not served the consumer since it started.
	Consuming bool
	Problems  []Problem
}

// track accepts reports about a feed until the caller calls forget.
func (m *Manager) track(f *Feed) (forget func()) {
	log := m.log.With().Str("feed", f.Name).Str("connection", f.Connection).Logger().Sample(&zerolog.BurstSampler{Burst: logsPerMinute, Period: time.Minute})
	m.reports.mu.Lock()
	defer m.reports.mu.Unlock()
	m.reports.byFeed[f] = &feedReport{log: log, started: time.Now(), parts: map[string]Problem{}}
	return func() {
		m.reports.mu.Lock()
		defer m.reports.mu.Unlock()
		delete(m.reports.byFeed, f)
	}
}

// clearParts forgets the problems of an ended consumer's parts, which the next one would never clear.
func (m *Manager) clearParts(f *Feed) {
	m.reports.mu.Lock()
	defer m.reports.mu.Unlock()
	maps.DeleteFunc(m.reports.byFeed[f].parts, func(part string, _ Problem) bool { return part != "" })
}

// report implements [Sink.Report]. It ignores a poll of a queue, whose caller gets the error.
func (m *Manager) report(f *Feed, part string, err error) {
	var p Problem
	part = printable.Text(part, maxPart)
	if err != nil {
		p = problemOf(err)
	}
	m.reports.mu.Lock()
	r := m.reports.byFeed[f]
	changed := r != nil && r.setLocked(part, p, err != nil)
	m.reports.mu.Unlock()
	if changed && err != nil {
		r.log.Warn().Str("part", part).Stringer(zerolog.ErrorFieldName, p).Msg("consumer failed")
	} else if changed {
		r.log.Info().Str("part", part).Msg("consumer recovered")
	}
}

func (r *feedReport) setLocked(part string, p Problem, failing bool) (changed bool) {
	old, failed := r.parts[part]
	if !failing {
		r.served = r.served || part == ""
		delete(r.parts, part)
		return failed
	} else if !failed && part != "" && len(r.parts) >= maxParts {
		return false
	}
	r.parts[part] = p
	return !failed || old.Text != p.Text
}

// Reports returns the state of this node's consumers by Feed.Group, for an app or for all if app is empty.
func (m *Manager) Reports(_ context.Context, app string) (map[string]Report, error) {
	all := map[string]Report{}
	m.reports.mu.Lock()
	defer m.reports.mu.Unlock()
	for f, r := range m.reports.byFeed {
		if app != "" && f.App != app {
			continue
		}
		out := Report{Consuming: r.served || time.Since(r.started) < startGrace}
		parts := slices.Sorted(maps.Keys(r.parts))
		for i, part := range parts[:min(len(parts), maxProblems)] {
			p := r.parts[part]
			if i == maxProblems-1 && len(parts) > maxProblems {
				part += fmt.Sprintf(" (and %d more parts fail)", len(parts)-maxProblems)
			}
			if part != "" {
				p.Text = part + ": " + p.Text
			}
			out.Problems = append(out.Problems, p)
		}
		all[f.Group] = out
	}
	return all, nil
}

// addReports adds what the nodes say about a feed. It names equal problems once.
func (f *FeedStatus) addReports(nodes []query.Result[map[string]Report]) {
	absent := true
	for _, node := range nodes {
		r := node.Reply[f.Group]
		absent = absent && !r.Consuming
		for _, p := range r.Problems[:min(len(r.Problems), maxProblems)] {
			p = Problem{Text: printable.Text(p.Text, maxText), Remedy: printable.Text(p.Remedy, maxRemedy)} // a non-voter is not trusted either
			if i := slices.IndexFunc(f.Problems, func(q Problem) bool { return q.Text == p.Text }); i >= 0 {
				f.Problems[i].Nodes = append(f.Problems[i].Nodes, node.Member.Name)
			} else if len(f.Problems) < 2*maxProblems {
				p.Nodes = []string{node.Member.Name}
				f.Problems = append(f.Problems, p)
			}
		}
	}
	for _, p := range f.Problems {
		slices.Sort(p.Nodes)
	}
	enabled := f.Copies || f.Trigger != nil && !f.Trigger.GetPaused()
	unexplainedLag := f.Lag > 0 && len(f.Problems) == 0
	if absent && unexplainedLag && enabled {
		remedy := "check in `covey node list` that a node is up and not drained, and that the nodes can reach the server"
		f.Problems = append(f.Problems, Problem{Text: "it has a backlog, but no node consumes it", Remedy: remedy})
	}
}

// about returns the problem as an error that names its subject. fallback is the default remedy.
func (p Problem) about(subject, fallback string) error {
	remedy := cmp.Or(p.Remedy, fallback)
	p.Remedy = ""
	return errdefs.WithRemedy(fmt.Errorf("%s: %s", subject, p), remedy)
}
