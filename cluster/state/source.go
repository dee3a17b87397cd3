package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// SourceKind is the kind of an event source, and the first part of its name in the
// event system.
type SourceKind string

// The kinds of sources that users create. Schedules and routes are part of their
// triggers.
const (
	QueueSource  SourceKind = "queue"
	TopicSource  SourceKind = "topic"
	BusSource    SourceKind = "bus"
	StreamSource SourceKind = "stream"
	BucketSource SourceKind = "bucket"
	TableSource  SourceKind = "table"
	// PostgresSource holds the changes of tables in a PostgreSQL database.
	PostgresSource SourceKind = "postgres"
	// OutboxSource is a table in PostgreSQL whose rows become calls.
	OutboxSource SourceKind = "outbox"
)

// SourceKinds returns the kinds that hold events for triggers, which are all but OutboxSource.
func SourceKinds() []SourceKind {
	return []SourceKind{QueueSource, TopicSource, BusSource, StreamSource, BucketSource, TableSource, PostgresSource}
}

// commandGroup returns the command that manages a kind of resource.
func commandGroup(kind string) string {
	if kind == "postgres" {
		return "stream"
	}
	return kind
}

// SourceCommand returns the command line that creates or deletes a source, for the remedy of an error.
func SourceCommand(verb, app, kind, name string) string {
	if commandGroup(kind) != kind {
		name = kind + "/" + name
	}
	return "covey " + commandGroup(kind) + " " + verb + " " + app + "/" + name
}

// SourceKey identifies a source in the cluster.
type SourceKey struct {
	Kind SourceKind
	App  AppName
	Name string
}

// String returns KIND/APP/NAME. Its data has the name that events.SourceName returns.
func (k SourceKey) String() string { return string(k.Kind) + "/" + string(k.App) + "/" + k.Name }

// SourceKeyOf returns the key of a source.
func SourceKeyOf(s *clusterpb.Source) SourceKey {
	return SourceKey{Kind: SourceKind(s.GetKind()), App: AppName(s.GetApp()), Name: s.GetName()}
}

const maxSources = 50_000

// sourceTable holds only definitions. After a deletion, the proposer deletes the source's data
// from the event system.
func sourceTable() table[*clusterpb.Source] {
	bound := func(v *View, s *clusterpb.Source) []*clusterpb.Trigger {
		is := func(ref *clusterpb.SourceRef) bool {
			return ref.GetKind() == s.GetKind() && ref.GetName() == s.GetName()
		}
		return slices.DeleteFunc(v.Triggers(AppName(s.GetApp())), func(t *clusterpb.Trigger) bool { return !is(t.GetSource()) && !is(t.GetTarget()) })
	}
	return table[*clusterpb.Source]{
		max:     (*clusterpb.Bounds).GetSources,
		key:     func(s *clusterpb.Source) string { return string(appendSourceKey(nil, SourceKeyOf(s))) },
		noun:    (*clusterpb.Source).GetKind,
		details: "retention_ms ttl_ms key expires",
		admit:   txn.admitSource,
		users: func(v *View, s *clusterpb.Source) []string {
			return v.triggersUsing(bound(v, s), AppName(s.GetApp()), s.GetKind(), s.GetName())
		},
		remedy:   passTriggers,
		triggers: bound,
	}
}

// CheckSourceName validates the name of a source, a trigger or most other resources. Dots are allowed, as in S3 bucket
// names and SQS FIFO queue names.
func CheckSourceName(name string) error {
	if !isName(name, func(c byte) bool { return c == '.' || isWordByte(c) }) {
		return fmt.Errorf("name %q: want 1 to %d letters, digits, '-', '_' or '.', with a letter or digit at both ends",
			clip(name), maxName)
	}
	return nil
}

// source checks what the state relies on. Package events/trigger validates the settings.
func (p *problems) source(s *clusterpb.Source) {
	isOutbox := s.GetKind() == string(OutboxSource) && len(s.GetTasks()) > 0 // older builds lack that field
	p.check(isOutbox || slices.Contains(SourceKinds(), SourceKind(s.GetKind())), "kind %q is not a kind of source", clip(s.GetKind()))
	p.check(s.GetConnection() == "" || s.GetDelayMs() == 0, "delay is not supported for a queue with a connection")
	p.text("description", s.GetDescription())
}

func (tx txn) admitSource(old, s *clusterpb.Source) *clusterpb.Refusal {
	if old != nil && (old.GetConnection() != s.GetConnection() || old.GetRemote() != s.GetRemote()) {
		return invalid("%s cannot move to or from a connection, because its events would stay behind; create another source", SourceKeyOf(s))
	}
	if err := CheckKeyUnchanged(old, s); err != nil {
		return invalid("%v", err)
	}
	return tx.checkEngine(AppName(s.GetApp()), s.GetConnection(), s.GetKind()+"/"+s.GetName())
}

// CheckKeyUnchanged returns an error if s would give a table another key. old is nil for a new source.
func CheckKeyUnchanged(old, s *clusterpb.Source) error {
	was := "[" + strings.Join(old.GetKey(), ", ") + "]"
	switch {
	case old == nil || slices.Equal(old.GetKey(), s.GetKey()):
		return nil
	case len(old.GetKey()) == 0:
		return fmt.Errorf("table %s holds plain values, and cannot get a key; use another name, or run `%s` first",
			s.GetName(), SourceCommand("delete", s.GetApp(), s.GetKind(), s.GetName()))
	case len(s.GetKey()) == 0:
		return fmt.Errorf("table %s is typed, so its definition must repeat `key: %s` and the indexes that it should keep", s.GetName(), was)
	}
	return fmt.Errorf("the key of table %s is %s, and cannot change; create another table, and move the items with `covey table export` and `import`", s.GetName(), was)
}

// Source returns a source, or nil. It does not allocate.
func (v *View) Source(key SourceKey) *clusterpb.Source {
	var buf [keyBuffer]byte
	return lookup[*clusterpb.Source](v, appendSourceKey(buf[:0], key))
}

// Sources returns an app's sources, sorted by kind and name. An empty kind matches all
// kinds, and an empty app matches every source.
func (v *View) Sources(app AppName, kind SourceKind) []*clusterpb.Source {
	prefix := ""
	if app != "" {
		prefix = string(app) + "/"
		if kind != "" {
			prefix += string(kind) + "/"
		}
	}
	return slices.Collect(rows[*clusterpb.Source](v, prefix))
}

// appendSourceKey appends a key that groups sources by app.
func appendSourceKey(b []byte, k SourceKey) []byte {
	b = append(b, k.App...)
	b = append(b, '/')
	b = append(b, k.Kind...)
	b = append(b, '/')
	return append(b, k.Name...)
}
