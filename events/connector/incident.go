package connector

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// maxIncidents limits the incidents of a feed, and so the writes that a plugin can cause.
const maxIncidents = 16

// incidentsOf names the keyspace that has an item for each of an app's feeds with incidents. Its
// key is the feed's Group, and its value a list of problems.
func incidentsOf(app string) string { return events.Name(events.KindIncident, app, "") }

// incident implements [Sink.Incident].
func (m *Manager) incident(ctx context.Context, f *Feed, cause error) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	p := problemOf(cause)
	keyspace := incidentsOf(f.App)
	if self := m.cfg.View().Member(m.cfg.Self()); self != nil {
		p.Nodes = []string{self.Name}
	}
	p.Time = time.Now().UTC().Truncate(time.Second)
	log := func(to zerolog.Logger) {
		to.Warn().Str("feed", f.Name).Stringer(zerolog.ErrorFieldName, problemOf(cause)).Msg("incident")
	}
	for {
		item, err := m.cfg.Store.Get(ctx, keyspace, f.Group)
		if err != nil {
			return fmt.Errorf("record an incident: %w", err)
		}
		all := decodeIncidents(item)
		if slices.ContainsFunc(all, func(old Problem) bool { return old.Text == p.Text }) {
			return nil
		} else if len(all) > maxIncidents {
			log(m.monitor.overflow)
			return nil
		}
		all = append(all, p)
		if len(all) > maxIncidents {
			all[maxIncidents].Text = "there were more incidents, which only the nodes' logs have"
			all[maxIncidents].Remedy = ""
		}
		value, _ := json.Marshal(all) // strings and times always encode
		_, err = m.cfg.Store.Commit(events.WithoutQuota(ctx), &eventspb.Txn{
			Conditions: []*eventspb.Condition{{Keyspace: keyspace, Key: f.Group, Test: &eventspb.Condition_Revision{Revision: item.GetRevision()}}},
			Puts:       []*eventspb.Put{{Keyspace: keyspace, Key: f.Group, Value: value}},
		})
		if err == nil {
			log(m.log)
			return nil
		} else if _, raced := errors.AsType[*events.ConditionError](err); !raced {
			return fmt.Errorf("record an incident: %w", err)
		}
	}
}

func decodeIncidents(item *eventspb.Item) (all []Problem) {
	_ = json.Unmarshal(item.GetValue(), &all) // a missing item has none
	return all
}

// incidents returns an app's incidents by Feed.Group.
func (m *Manager) incidents(ctx context.Context, app string) (map[string][]Problem, error) {
	all := map[string][]Problem{}
	for req := (&eventspb.RangeRequest{Keyspace: incidentsOf(app), Max: 1000}); ; {
		page, err := m.cfg.Store.Range(ctx, req)
		for _, item := range page.GetItems() {
			all[item.GetKey()] = decodeIncidents(item)
			req.After = item.GetKey()
		}
		if !page.GetMore() {
			return all, err
		}
	}
}

// ClearIncidents deletes the incidents of a connection's feeds.
func (m *Manager) ClearIncidents(ctx context.Context, app, connection string) error {
	return m.clearIncidents(ctx, slices.DeleteFunc(m.feeds(m.cfg.View(), app), func(f *Feed) bool { return f.Connection != connection })...)
}

func (m *Manager) clearIncidents(ctx context.Context, feeds ...*Feed) error {
	for some := range slices.Chunk(feeds, 100) {
		txn := new(eventspb.Txn)
		for _, f := range some {
			txn.Deletes = append(txn.Deletes, &eventspb.Delete{Keyspace: incidentsOf(f.App), Key: f.Group})
		}
		if _, err := m.cfg.Store.Commit(ctx, txn); err != nil {
			return fmt.Errorf("clear incidents: %w", err)
		}
	}
	return nil
}
