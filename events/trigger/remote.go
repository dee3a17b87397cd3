package trigger

import (
	"fmt"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/setting"
)

// This file declares the settings that name a connection; see package connector.

// remoteSettings declares a trigger that consumes from a connection. noun is what the server
// calls the thing that holds the events.
func remoteSettings(t *clusterpb.Trigger, kind, noun string, from *clusterpb.Remote) setting.List {
	get := func() string { return strings.Trim(from.GetConnection()+"/"+from.GetName(), "/") }
	set := func(text string) error {
		from.Connection, from.Name, _ = strings.Cut(text, "/")
		if state.CheckSourceName(from.GetConnection()) != nil || checkRemote(from.GetName()) != nil {
			return fmt.Errorf("%q: want CONNECTION/%s; see `covey connection list`", text, strings.ToUpper(noun))
		}
		return nil
	}
	list := setting.List{{Name: kind, Value: setting.Text{Get: get, Set: set}, Help: noun + " to take events from, as CONNECTION/" + strings.ToUpper(noun)}}
	return append(append(list, consumerSettings(t)...), startSetting(t), setting.Setting{
		Name: "group", Value: &from.Group, Validate: checkRemote,
		Help: "consumer group or durable consumer to use; Covey resumes from its position and never deletes it (default a new one)",
	})
}

// backingSettings declares the settings of a source that a connection can back.
func backingSettings(s *clusterpb.Source) setting.List {
	remote := setting.Setting{Name: "remote", Value: &s.Remote, Validate: checkRemote, Help: "name of the topic or stream on the connection's server (default the source's name)"}
	if s.GetConnection() != "" {
		remote.Default = s.GetName()
	}
	return setting.List{connectionSetting(s), remote}
}

func connectionSetting(s *clusterpb.Source) setting.Setting {
	return setting.Setting{Name: "connection", Value: &s.Connection, Validate: state.CheckSourceName, Help: "connection to the server that holds the events"}
}

// checkRemote applies Kafka's limit on length. The server judges the rest.
func checkRemote(name string) error {
	if name == "" || len(name) > 249 || strings.ContainsAny(name, "/ \t\r\n") {
		return fmt.Errorf("%q must have 1 to 249 characters, and no slash or space", name)
	}
	return nil
}
