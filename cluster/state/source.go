package state

import (
	"fmt"
	"slices"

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
)

// SourceKinds returns all kinds.
func SourceKinds() []SourceKind {
	return []SourceKind{QueueSource, TopicSource, BusSource, StreamSource, BucketSource, TableSource, PostgresSource}
}

// SourceKey identifies a source in the cluster.
type SourceKey struct {
	Kind SourceKind
	App  AppName
	Name string
}

// String returns KIND/APP/NAME, the source's name in the event system.
func (k SourceKey) String() string { return string(k.Kind) + "/" + string(k.App) + "/" + k.Name }

// SourceKeyOf returns the key of a source.
func SourceKeyOf(s *clusterpb.Source) SourceKey {
	return SourceKey{Kind: SourceKind(s.GetKind()), App: AppName(s.GetApp()), Name: s.GetName()}
}

const maxSources = 50_000

// CheckSourceName validates a source or trigger name. Dots are allowed, as in S3 bucket
// names and SQS FIFO queue names.
func CheckSourceName(name string) error {
	if !isName(name, func(c byte) bool { return c == '.' || isWordByte(c) }) {
		return fmt.Errorf("name %q: want 1 to %d letters, digits, '-', '_' or '.', with a letter or digit at both ends",
			clip(name), maxName)
	}
	return nil
}

// validateSource checks the names. Package events/trigger validates the settings.
func validateSource(s *clusterpb.Source) error {
	p := new(problems)
	kind := SourceKind(s.GetKind())
	p.check(slices.Contains(SourceKinds(), kind), "kind %q is not a kind of source", clip(s.GetKind()))
	p.add(checkApp(s.GetApp()))
	p.add(CheckSourceName(s.GetName()))
	p.check(s.GetConnection() == "" || s.GetDelayMs() == 0, "delay is not supported for a queue with a connection")
	p.text("description", s.GetDescription())
	return p.err()
}

// Source returns a source, or nil. It does not allocate.
func (v *View) Source(key SourceKey) *clusterpb.Source {
	if len(key.Kind) > maxKind || len(key.App) > maxName || len(key.Name) > maxName {
		return nil
	}
	var buf [keyBuffer]byte
	s, _ := v.sources.Get(appendSourceKey(buf[:0], key))
	return s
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
	return slices.Collect(all(v.sources, prefix))
}

// maxKind is the length of the longest kind used in a key.
const maxKind = len("function")

// appendSourceKey appends a key that groups sources by app.
func appendSourceKey(b []byte, k SourceKey) []byte {
	b = append(b, k.App...)
	b = append(b, '/')
	b = append(b, k.Kind...)
	b = append(b, '/')
	return append(b, k.Name...)
}
