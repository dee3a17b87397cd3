package deploy

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/passon"
)

func (p *planner) connections(spec *wire.AppSpec) {
	for _, name := range slices.Sorted(maps.Keys(spec.Connections)) {
		in := spec.Connections[name]
		old := p.Before.Connection(p.app, name)
		if in.URL == "" {
			if old == nil {
				p.bad("app %s has no connection %s; run `covey connection create %[1]s/%[2]s URL`", p.app, name)
			}
			continue
		}
		KeepConnection(p.known, &in, old)
		c := state.Named[*clusterpb.Connection](p.app, name)
		c.PasswordSecret = in.PasswordSecret
		c.Ca = in.CA
		c.Certificate = in.Certificate
		c.KeySecret = in.KeySecret
		if passon.IsURL(in.URL) {
			p.bad("connection %s: a connection to AWS holds a key; run `%s`, and leave it out of the file", name, passon.Command(string(p.app), "NAME"))
		} else if _, err := passon.Parse(c, setting.StructOf(&in)); err != nil {
			p.bad("connection %s: %v", name, err)
		} else if state.IsReceiver(c) {
			p.bad("connection %s: an HTTP or SMTP URL is a secret; run `covey connection create %s/%[1]s URL`, and write %[1]s: {}", name, p.app)
		}
		p.needSecrets(in.PasswordSecret, in.KeySecret)
		p.Commit.Release.Connections = append(p.Commit.Release.Connections, c)
		p.connection(c)
	}
}

// connection plans to create or update a connection to an engine, unless it is unchanged.
func (p *planner) connection(c *clusterpb.Connection) {
	old := p.Before.Connection(p.app, c.GetName())
	step := wire.PlanStep{Action: actionOf(old != nil), Kind: "connection", Name: c.GetName()}
	if old != nil {
		step.Changes = connectionChanges(old, c)
		if len(step.Changes) == 0 {
			return
		}
		step.Deletes = connectionLoss(p.Before, c)
	}
	p.put(proto.CloneOf(c), old.GetRevision())
	p.step(step, c.GetUrl())
	for _, warning := range ConnectionWarnings(c) {
		p.warn("connection %s: %s", c.GetName(), warning)
	}
}

// connectionLoss describes what is lost if a connection to an engine gets new settings, or returns "".
func connectionLoss(before *state.View, c *clusterpb.Connection) string {
	old := before.Connection(state.AppName(c.GetApp()), c.GetName())
	if old == nil || !state.IsEngine(old) || old.GetUrl() == c.GetUrl() {
		return ""
	}
	users := before.ConnectionUsers(old)
	if len(users) == 0 {
		return ""
	}
	return "the positions of " + strings.Join(users, ", ") + ", unless the new URL leads to the same data"
}

// ConnectionWarnings warns of a connection to Kafka or NATS that may run without TLS.
func ConnectionWarnings(c *clusterpb.Connection) []string {
	scheme, rest, _ := strings.Cut(c.GetUrl(), "://")
	if scheme != "kafka" && scheme != "nats" || c.GetCa()+c.GetCertificate() != "" {
		return nil
	}
	_, options, _ := strings.Cut(rest, "?")
	query, _ := url.ParseQuery(options) // the engine refuses a malformed one
	exposed := "nothing verifies the server"
	switch hasPassword := c.GetPasswordSecret() != ""; {
	case hasPassword && strings.EqualFold(query.Get("mechanism"), "plain"):
		exposed += ", and the credentials travel in the clear"
	case hasPassword && scheme == "nats": // it insists on TLS
		return nil
	}
	return []string{fmt.Sprintf("%s:// requires no TLS, so %s; outside a trusted network, use %[1]s+tls://", scheme, exposed)}
}

// sources plans the sources that spec lists or that its triggers use, and returns their names.
func (p *planner) sources(spec *wire.AppSpec, triggers []*clusterpb.Trigger) map[string]bool {
	used := map[string]bool{}
	for name := range spec.Sources {
		used[name] = true
	}
	for _, t := range triggers {
		for _, name := range trigger.SourcesOf(t) {
			used[name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(used)) {
		kind, short, _ := strings.Cut(name, "/")
		key := state.SourceKey{Kind: state.SourceKind(kind), App: p.app, Name: short}
		old := p.Before.Source(key)
		in, listed := spec.Sources[name]
		KeepSource(p.known, &in.SourceSpec, old)
		// Unless a whole app's file lists the source, omitted settings keep their values, because other functions may share it.
		ownsSource := spec.Only == "" && listed
		if old != nil && !ownsSource {
			kept := trigger.SourceValues(old)
			given := trigger.Lookup(kind).SourceSettings()
			_ = given.Read(setting.StructOf(&in.SourceSpec)) // ParseSource validates the result
			for i, s := range given {
				if slices.Contains(in.Given, s.Name) {
					kept[i] = s
				}
			}
			in.SourceSpec = wire.SourceSpec{}
			kept.CopyTo(&in.SourceSpec)
		}
		s, err := trigger.ParseSource(key, setting.StructOf(&in.SourceSpec))
		if err == nil {
			err = state.CheckKeyUnchanged(old, s)
		}
		if err != nil {
			p.bad("source %s: %v", name, err)
			continue
		}
		if key.Kind == state.PostgresSource {
			p.Captures = append(p.Captures, key)
		}
		step := wire.PlanStep{Action: actionOf(old != nil), Kind: kind, Name: short}
		if old != nil {
			step.Changes = sourceChanges(old, s)
			if listed && old.GetCreatedByFunction() { // functions may then no longer delete it
				step.Changes = append(step.Changes, wire.Change{Setting: "owner", From: "a function", To: "covey.yaml"})
			}
			if len(step.Changes) == 0 {
				continue
			}
			step.Deletes = strings.Join(sourceLosses(old, s), ", and ")
			p.warnOfBackfills(old, s)
			KeepAWSSettings(old, s)
			s.CreatedUnixMs = old.GetCreatedUnixMs() // its slot or consumer is named after that
		}
		p.put(s, old.GetRevision())
		p.step(step, tableSummary(s))
	}
	return used
}

// sourceChanges compares two versions of a source. Each index counts as a setting of its own.
func sourceChanges(old, s *clusterpb.Source) []wire.Change {
	changes := settingChanges(trigger.SourceValues(old), trigger.SourceValues(s))
	changes = slices.DeleteFunc(changes, func(c wire.Change) bool { return c.Setting == "indexes" })
	return append(changes, diff(indexTexts(old), indexTexts(s))...)
}

func indexTexts(s *clusterpb.Source) map[string]string {
	texts := map[string]string{}
	for _, index := range indexesOf(s) {
		texts["index "+index.Name] = index.String()
	}
	return texts
}

func indexesOf(s *clusterpb.Source) []typed.Index {
	indexes, _ := typed.ParseIndexes(s.GetIndexes()) // trigger.ParseSource has checked them
	return indexes
}

// tableSummary describes a new typed table. It returns "" for any other source.
func tableSummary(s *clusterpb.Source) string {
	if !typed.Is(s) {
		return ""
	}
	parts := []string{"key [" + strings.Join(s.GetKey(), ", ") + "]"}
	for _, index := range indexesOf(s) {
		parts = append(parts, "index "+index.Name+" "+index.String())
	}
	if s.GetExpires() != "" {
		parts = append(parts, "expires "+s.GetExpires())
	}
	return strings.Join(parts, ", ")
}

// sourceLosses describes the data that a change of a source's settings would delete.
func sourceLosses(old, s *clusterpb.Source) (losses []string) {
	name := s.GetKind() + "/" + s.GetName()
	kept := s.GetRetentionMs()
	wasLonger := old.GetRetentionMs() == 0 || old.GetRetentionMs() > kept
	if kept != 0 && wasLonger {
		losses = append(losses, fmt.Sprintf("the events of %s that are older than %v", name, setting.Millis(kept)))
	}
	if s.GetExpires() != "" && s.GetExpires() != old.GetExpires() {
		losses = append(losses, fmt.Sprintf("the items of %s whose %s has passed", name, s.GetExpires()))
	}
	for _, index := range typed.DroppedIndexes(old.GetIndexes(), s.GetIndexes()) {
		losses = append(losses, index+" of "+name)
	}
	return losses
}

// warnOfBackfills names the indexes that a change adds to a table, or gives another key.
func (p *planner) warnOfBackfills(old, s *clusterpb.Source) {
	before := typed.Definition{Indexes: indexesOf(old)}
	for _, index := range indexesOf(s) {
		if was := before.Index(index.Name); was == nil || !slices.Equal(was.Key, index.Key) {
			p.warn("queries of index %s fail until it has all items of table %s; if the table is large, deploy the index before the code that needs it", index.Name, s.GetName())
		}
	}
}

// KeepAWSSettings copies from old what only AWS's APIs set.
func KeepAWSSettings(old, s *clusterpb.Source) {
	s.Tags = old.GetTags()
	s.ClientAttributes = old.GetClientAttributes()
	s.CorsXml = old.GetCorsXml()
	s.Throughput = old.GetThroughput()
}
