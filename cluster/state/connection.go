package state

import (
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// Limits on connections. Every node keeps a client for each, and a consumer for each user.
const (
	maxConnections, maxAppConnections = 1000, 20
	maxConnectionUsers                = 50
)

// connectionTable leaves the validation of settings to package events/connector.
func connectionTable() table[*clusterpb.Connection] {
	return table[*clusterpb.Connection]{
		max: maxConnections, maxPerApp: maxAppConnections, maxBytes: 64 << 10,
		details: "url allow_private",
		users: func(v *View, c *clusterpb.Connection) []string {
			return v.connectionUsers(AppName(c.GetApp()), c.GetName())
		},
	}
}

// Connection returns a connection, or nil. The caller must not modify it.
func (v *View) Connection(app AppName, name string) *clusterpb.Connection {
	return Get[*clusterpb.Connection](v, app, name)
}

// Connections returns an app's connections, sorted by name. An empty app matches all apps.
func (v *View) Connections(app AppName) []*clusterpb.Connection {
	return List[*clusterpb.Connection](v, app)
}

// RemoteOf returns the kind and the source of a trigger that consumes from a connection, or nil.
func RemoteOf(t *clusterpb.Trigger) (kind string, _ *clusterpb.Remote) {
	if t.GetKafka() != nil {
		return "kafka", t.GetKafka()
	}
	return "jetstream", t.GetJetstream()
}

// connectionUsers returns the triggers and sources that name a connection, as KIND/NAME.
func (v *View) connectionUsers(app AppName, name string) (users []string) {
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
		return connectionTable().missing(&clusterpb.Connection{App: string(app), Name: name})
	}
	if users := tx.connectionUsers(app, name); len(users) >= maxConnectionUsers && !slices.Contains(users, user) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "a connection has at most %d triggers and sources", maxConnectionUsers)
	}
	return nil
}
