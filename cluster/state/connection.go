package state

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// Limits on connections. Every node keeps a client for each, and a consumer for each user.
const (
	maxConnections, maxAppConnections = 1000, 20
	maxConnectionUsers                = 50
	maxConnectionBytes                = 64 << 10
)

// Connection returns a connection, or nil. The caller must not modify it.
func (v *View) Connection(app AppName, name string) *clusterpb.Connection {
	c, _ := v.connections.Get([]byte(string(app) + "/" + name))
	return c
}

// Connections returns an app's connections, sorted by name. An empty app matches all apps.
func (v *View) Connections(app AppName) []*clusterpb.Connection {
	return slices.Collect(all(v.connections, strings.TrimPrefix(string(app)+"/", "/")))
}

// RemoteOf returns the kind and the source of a trigger that consumes from a connection, or nil.
func RemoteOf(t *clusterpb.Trigger) (kind string, _ *clusterpb.Remote) {
	if t.GetKafka() != nil {
		return "kafka", t.GetKafka()
	}
	return "jetstream", t.GetJetstream()
}

// ConnectionUsers returns the triggers and sources that name a connection, as KIND/NAME.
func (v *View) ConnectionUsers(app AppName, name string) (users []string) {
	for _, s := range v.Sources(app, "") {
		if s.GetConnection() == name {
			users = append(users, s.GetKind()+"/"+s.GetName())
		}
	}
	for _, t := range v.Triggers(app) {
		if _, from := RemoteOf(t); from != nil && from.GetConnection() == name {
			users = append(users, "trigger/"+t.GetName())
		}
	}
	return users
}

// checkConnection refuses to let user name a connection that is missing or has too many users.
func (tx txn) checkConnection(app AppName, name, user string) *clusterpb.Refusal {
	if name == "" {
		return nil
	} else if tx.Connection(app, name) == nil {
		return noConnection(string(app) + "/" + name)
	}
	if users := tx.ConnectionUsers(app, name); len(users) >= maxConnectionUsers && !slices.Contains(users, user) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "a connection has at most %d triggers and sources", maxConnectionUsers)
	}
	return nil
}

// putConnection takes ownership of c. Package events/connector validates its settings.
func (tx txn) putConnection(c *clusterpb.Connection) *clusterpb.Refusal {
	p, app := new(problems), AppName(c.GetApp())
	p.add(checkApp(c.GetApp()))
	p.add(CheckSourceName(c.GetName()))
	p.check(proto.Size(c) <= maxConnectionBytes, "the connection is larger than %d bytes", maxConnectionBytes)
	if err := p.err(); err != nil {
		return invalid("%v", err)
	}
	if tx.Connection(app, c.GetName()) == nil && (tx.connections.Len() >= maxConnections || len(tx.Connections(app)) >= maxAppConnections) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "the limit is %d connections per app and %d per cluster", maxAppConnections, maxConnections)
	}
	c.Revision, c.UpdatedUnixMs = uint64(tx.index), tx.timeMs
	tx.setConnection(c)
	return nil
}

func (tx txn) setConnection(c *clusterpb.Connection) {
	tx.connections, _, _ = tx.connections.Insert([]byte(c.GetApp()+"/"+c.GetName()), c)
}

func (tx txn) deleteConnection(op *clusterpb.DeleteConnection) *clusterpb.Refusal {
	app, key := AppName(op.GetApp()), op.GetApp()+"/"+op.GetName()
	if tx.Connection(app, op.GetName()) == nil {
		return noConnection(key)
	}
	if users := tx.ConnectionUsers(app, op.GetName()); len(users) > 0 {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "connection %s is used by %s; delete them first", key, strings.Join(users, ", "))
	}
	tx.connections, _, _ = tx.connections.Delete([]byte(key))
	return nil
}

func noConnection(key string) *clusterpb.Refusal {
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "no connection %q; see covey connection list", clip(key))
}
