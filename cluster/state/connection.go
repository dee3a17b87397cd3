package state

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/errdefs"
)

// Limits on connections. Every node keeps a client for each engine, and a consumer for each of
// its users. Other connections need neither, and count as receivers.
const (
	maxEngines, maxAppEngines     = 1000, 20
	maxReceivers, maxAppReceivers = 10_000, 200
	maxEngineUsers                = 50
)

// connectionTable leaves the validation of settings to packages events/connector, events/notify and node/passon.
func connectionTable() table[*clusterpb.Connection] {
	return table[*clusterpb.Connection]{
		max:     func(b *clusterpb.Bounds) int64 { return b.GetEngines() + b.GetReceivers() },
		details: "url",
		admit:   txn.admitConnection,
		users:   (*View).ConnectionUsers,
		sealed: func(c *clusterpb.Connection) (string, *[]byte) {
			return SealedConnection + c.GetApp() + "/" + c.GetName(), &c.Sealed
		},
		withoutKeys: func(c *clusterpb.Connection) { c.Sealed = nil },
		// The original cluster may still run, and the two would share their positions on the servers.
		restored: func(c *clusterpb.Connection) {
			c.Paused = true
			c.Restored = true
		},
	}
}

// IsReceiver reports whether c leads to an HTTP or SMTP server, which receives events.
func IsReceiver(c *clusterpb.Connection) bool {
	scheme, _, _ := strings.Cut(c.GetUrl(), ":")
	return slices.Contains([]string{"http", "https", "smtp", "smtps", "smtp+insecure"}, strings.ToLower(scheme))
}

// PassesOn reports whether c passes the requests of functions on to AWS or a compatible server.
func PassesOn(c *clusterpb.Connection) bool { return len(c.GetServices()) > 0 }

// IsEngine reports whether c leads to a server that holds events, such as Kafka.
func IsEngine(c *clusterpb.Connection) bool { return !IsReceiver(c) && !PassesOn(c) }

// ConnectionFor returns the connection of an app that passes a service on, or nil.
func (v *View) ConnectionFor(app AppName, service string) *clusterpb.Connection {
	for _, c := range List[*clusterpb.Connection](v, app) {
		if c.GetApp() == string(app) && slices.Contains(c.GetServices(), service) {
			return c
		}
	}
	return nil
}

// Connection returns a connection, or nil. The caller must not modify it.
func (v *View) Connection(app AppName, name string) *clusterpb.Connection {
	return Get[*clusterpb.Connection](v, app, name)
}

// Engines returns an app's connections to engines, sorted by name. An empty app matches all apps.
func (v *View) Engines(app AppName) []*clusterpb.Connection {
	return slices.DeleteFunc(List[*clusterpb.Connection](v, app), func(c *clusterpb.Connection) bool { return !IsEngine(c) })
}

// RemoteOf returns the kind and the source of a trigger that consumes from a connection, or "" and nil.
// Every field of Trigger.from that holds a Remote is such a kind.
func RemoteOf(t *clusterpb.Trigger) (kind string, _ *clusterpb.Remote) {
	m := t.ProtoReflect()
	field := m.WhichOneof(m.Descriptor().Oneofs().ByName("from"))
	if field == nil || field.Message() == nil {
		return "", nil
	}
	if from, ok := m.Get(field).Message().Interface().(*clusterpb.Remote); ok {
		return string(field.Name()), from
	}
	return "", nil
}

// ConnectionUsers returns the sources and triggers that name a connection, as KIND/NAME.
func (v *View) ConnectionUsers(c *clusterpb.Connection) (users []string) {
	app := AppName(c.GetApp())
	for _, s := range v.Sources(app, "") {
		if s.GetConnection() == c.GetName() {
			users = append(users, s.GetKind()+"/"+s.GetName())
		}
	}
	bound := slices.DeleteFunc(v.Triggers(app), func(t *clusterpb.Trigger) bool {
		_, from := RemoteOf(t)
		return from.GetConnection() != c.GetName() && t.GetReceiver() != c.GetName()
	})
	return append(users, v.triggersUsing(bound, app, "connection", c.GetName())...)
}

// ErrPaused means that a connection is paused, so nothing was sent to its server.
var ErrPaused = errdefs.New(errdefs.ErrConflict, "paused")

// CheckNotPaused returns an error that wraps ErrPaused if c is paused. c may be nil.
func CheckNotPaused(c *clusterpb.Connection) error {
	if !c.GetPaused() {
		return nil
	}
	name := c.GetApp() + "/" + c.GetName()
	err := fmt.Errorf("connection %s is %w", name, ErrPaused)
	remedy := "run `covey connection resume " + name + "`"
	if c.GetRestored() {
		err = fmt.Errorf("%w, because this cluster was restored from a backup", err)
		remedy = "once the original cluster has stopped for good, " + remedy
	}
	return errdefs.WithRemedy(err, remedy)
}

func (tx txn) pauseConnection(op *clusterpb.PauseConnection) *clusterpb.Refusal {
	old := tx.Connection(AppName(op.GetApp()), op.GetName())
	if old == nil {
		return connectionTable().missing(&clusterpb.Connection{App: op.GetApp(), Name: op.GetName()})
	} else if old.GetPaused() != op.GetPaused() {
		c := proto.CloneOf(old)
		c.Paused = op.GetPaused()
		c.Restored = false
		tx.stamp(old, c)
		connectionTable().set(tx, c)
	}
	return nil
}

// admitConnection keeps a pause, gives each service one connection, and applies the separate limits of engines and receivers.
func (tx txn) admitConnection(old, c *clusterpb.Connection) *clusterpb.Refusal {
	c.Paused = old.GetPaused()
	c.Restored = old.GetRestored()
	for _, service := range c.GetServices() {
		if other := tx.ConnectionFor(AppName(c.GetApp()), service); other != nil && other.GetName() != c.GetName() {
			return invalid("connection %s already passes %s on; replace or delete that one", other.GetName(), service)
		}
	}
	if old != nil && IsReceiver(old) == IsReceiver(c) && PassesOn(old) == PassesOn(c) {
		return nil
	} else if old != nil {
		if users := tx.ConnectionUsers(old); len(users) > 0 {
			return inUse(connectionTable().label(old), users, "they cannot use this kind of server, so choose another name")
		}
	}
	what := "engines"
	perApp := int(tx.bounds.GetAppEngines())
	total := int(tx.bounds.GetEngines())
	if !IsEngine(c) {
		what = "servers other than engines"
		perApp = int(tx.bounds.GetAppReceivers())
		total = int(tx.bounds.GetReceivers())
	}
	count := func(app AppName) int {
		return len(slices.DeleteFunc(slices.Collect(rows[*clusterpb.Connection](tx.View, app.keys())), func(other *clusterpb.Connection) bool { return other == old || IsEngine(other) != IsEngine(c) }))
	}
	if count(tx.Account(AppName(c.GetApp()))) >= perApp || count("*") >= total {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "the limit is %d connections to %s per app, and %d per cluster", perApp, what, total)
	}
	return nil
}

// checkEngine refuses to let user name an engine that is missing or has too many users.
func (tx txn) checkEngine(app AppName, name, user string) *clusterpb.Refusal {
	c := tx.Connection(app, name)
	switch {
	case name == "":
		return nil
	case c == nil:
		return connectionTable().missing(&clusterpb.Connection{App: string(app), Name: name})
	case IsReceiver(c):
		return invalid("connection %s leads to %s, which can only receive events", name, c.GetUrl())
	case PassesOn(c):
		return invalid("connection %s passes requests on, and holds no events", name)
	}
	if users := tx.ConnectionUsers(c); len(users) >= int(tx.bounds.GetEngineUsers()) && !slices.Contains(users, user) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "a connection has at most %d triggers and sources", tx.bounds.GetEngineUsers())
	}
	return nil
}

// checkReceiver refuses a trigger whose receiver is missing or is an engine.
func (tx txn) checkReceiver(t *clusterpb.Trigger) *clusterpb.Refusal {
	switch c := tx.Connection(AppName(t.GetApp()), t.GetReceiver()); {
	case t.GetReceiver() == "":
	case c == nil:
		return connectionTable().missing(&clusterpb.Connection{App: t.GetApp(), Name: t.GetReceiver()})
	case !IsReceiver(c):
		return invalid("connection %s does not lead to an HTTP or SMTP server, so it cannot replace a function", c.GetName())
	}
	return nil
}
