package eventing

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/table"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

// Items serves the items of tables.
// It is safe for concurrent use. api.Config documents its fields.
type Items struct {
	Control   rest.Control
	Tables    *table.Store
	Typed     *typed.Store
	Backfills func(context.Context) []wire.Backfill
}

// Routes lists the endpoints that s serves.
func (s *Items) Routes() []rest.Route {
	const oneTable = "/v1/apps/{app}/tables/{table}"
	const items = oneTable + "/items"
	return []rest.Route{
		// Items lists a table's items in key order. A typed table's are plain JSON, and are in order only within a
		// partition. Its prefix is a JSON object with the partition key, the beginning of the sort key, or both. Any other prefix is
		// the beginning of the partition key. Without a whole partition key, the search takes a scan.
		{Method: "GET", Path: items, Action: auth.Read, Handle: s.listItems, Out: wire.Items{}, Params: "prefix item.after max"},
		// Item returns the value of an item. Its revision is the ETag. For a typed table, the key is a JSON object,
		// or the bare value if there is no sort key. The response is then plain JSON without an ETag.
		{Method: "GET", Path: items + "/{key...}", Action: auth.Read, Handle: s.getItem, Out: rest.Media("application/octet-stream")},
		// PutItem writes an item durably. If-Match requires a revision, and If-None-Match with * a new key.
		{
			Method: "PUT", Path: items + "/{key...}", Action: auth.Invoke, Handle: s.putItem,
			In: rest.Media("application/octet-stream"), Out: wire.Revision{}, Params: "ttl If-Match",
		},
		// DeleteItem deletes an item. If-Match requires a revision.
		{Method: "DELETE", Path: items + "/{key...}", Action: auth.Invoke, Handle: s.deleteItem, Params: "If-Match"},
		// TableStatus returns the size of a typed table, and the state of its indexes.
		{Method: "GET", Path: oneTable + "/status", Action: auth.Read, Handle: s.tableStatus, Out: wire.TableStatus{}},
		// ExportItems returns a page of a typed table in DynamoDB's JSON export format. The pages show the table as it was at the
		// first request. If a write makes that impossible, it answers 409, and the pages so far must be discarded.
		{Method: "GET", Path: oneTable + "/export", Action: auth.Read, Handle: s.exportItems, Out: wire.ExportPage{}, Params: "export.after allow_changes"},
		// ImportItems writes up to 8 MiB of lines in DynamoDB's JSON export format to a typed table. Of two lines with one
		// key, the later wins. If a line is invalid, it answers 400 and writes nothing. It is safe to repeat.
		{
			Method: "POST", Path: oneTable + "/import", Action: auth.Invoke, Handle: s.importItems,
			In: rest.Media("application/x-ndjson"), Out: wire.Imported{}, Params: "line",
		},
		// CheckImport validates the lines of an import, and writes nothing.
		{
			Method: "POST", Path: oneTable + "/import/check", Action: auth.Invoke, Handle: s.checkImport,
			In: rest.Media("application/x-ndjson"), Out: wire.ImportCheck{}, Params: "line",
		},
	}
}

// sourceOf returns the table in the request's path.
func (s *Items) sourceOf(c *rest.Request) (*clusterpb.Source, error) {
	key := state.SourceKey{Kind: state.TableSource, App: rest.AppOf(c.R), Name: c.R.PathValue("table")}
	if s.Tables == nil {
		return nil, rest.ErrNoEvents
	}
	source := s.Control.View().Source(key)
	if source == nil {
		return nil, rest.NoSource(key)
	}
	return source, nil
}

// writableSource is like sourceOf, but refuses a typed table, whose indexes a write would bypass.
func (s *Items) writableSource(c *rest.Request) (*clusterpb.Source, error) {
	source, err := s.sourceOf(c)
	if typed.Is(source) {
		return nil, rest.BadRequest("table " + source.GetName() + " is typed; change its items with a DynamoDB client, or load them with `covey table import`")
	}
	return source, err
}

// listItems serves GET …/items, filtered by ?prefix= and starting after the key
// ?after=.
func (s *Items) listItems(c *rest.Request) error {
	source, err := s.sourceOf(c)
	if err != nil {
		return err
	}
	if typed.Is(source) {
		return s.listTyped(c, source)
	}
	q := c.Query()
	limit := listMax(q)
	q.Check(utf8.ValidString(q.Get("prefix")+q.Get("after")), "prefix and after must be UTF-8")
	if q.Err != nil {
		return q.Err
	}
	items, more, err := s.Tables.List(c.R.Context(), table.Of(source), q.Get("prefix"), q.Get("after"), int(limit))
	if err != nil {
		return err
	}
	out := wire.Items{Items: []wire.Item{}, More: more}
	for _, item := range items {
		out.Items = append(out.Items, itemOf(item))
	}
	return c.Reply(http.StatusOK, out)
}

// itemOf converts an item to its API form. It accepts nil.
func itemOf(item *eventspb.Item) wire.Item {
	out := wire.Item{Key: item.GetKey(), Revision: item.GetRevision(), Modified: time.UnixMilli(item.GetModifiedUnixMs()).UTC()}
	if utf8.Valid(item.GetValue()) {
		out.Text = string(item.GetValue())
	} else {
		out.Bytes = item.GetValue()
	}
	if ms := item.GetExpiresUnixMs(); ms > 0 {
		out.Expires = time.UnixMilli(ms).UTC()
	}
	return out
}

// getItem serves GET on an item. The body is its value and the ETag is its revision.
func (s *Items) getItem(c *rest.Request) error {
	source, err := s.sourceOf(c)
	if err != nil {
		return err
	}
	if typed.Is(source) {
		return s.getTyped(c, source)
	}
	item, err := s.Tables.Get(c.R.Context(), table.Of(source), c.R.PathValue("key"))
	if err != nil {
		return itemError(err)
	}
	h := c.W.Header()
	h.Set("ETag", rest.RevisionTag(item.GetRevision()))
	h.Set("Last-Modified", time.UnixMilli(item.GetModifiedUnixMs()).UTC().Format(http.TimeFormat))
	h.Set("Content-Type", "application/octet-stream")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Length", strconv.Itoa(len(item.GetValue())))
	h.Set(wire.HeaderLength, h.Get("Content-Length"))
	c.W.WriteHeader(http.StatusOK)
	_, _ = c.W.Write(item.GetValue()) // fails only if the client disconnected
	return nil
}

// putItem serves PUT on an item, with the value as the body. If-Match requires a
// revision, If-None-Match: * requires a new key, and ?ttl= sets the time to live.
func (s *Items) putItem(c *rest.Request) error {
	source, err := s.writableSource(c)
	if err != nil {
		return err
	}
	q := c.Query()
	w := table.WriteOptions{TTL: q.Duration("ttl", time.Duration(source.GetTtlMs())*time.Millisecond)}
	if q.Err != nil {
		return q.Err
	}
	if w.If, err = expectedItem(c); err != nil {
		return err
	}
	value, err := rest.ReadAll(c.W, c.R, table.MaxValue)
	if err != nil {
		return rest.BodyError(err)
	}
	revision, err := s.Tables.Put(causedBy(c), table.Of(source), c.R.PathValue("key"), value, w)
	if err != nil {
		return itemError(err)
	}
	c.W.Header().Set("ETag", rest.RevisionTag(revision))
	return c.Reply(http.StatusOK, wire.Revision{Revision: revision})
}

// deleteItem serves DELETE on an item, with If-Match as for PUT.
func (s *Items) deleteItem(c *rest.Request) error {
	source, err := s.writableSource(c)
	if err != nil {
		return err
	}
	expected, err := expectedItem(c)
	if err != nil {
		return err
	}
	if err := s.Tables.Delete(causedBy(c), table.Of(source), c.R.PathValue("key"), expected); err != nil {
		return itemError(err)
	}
	return c.NoContent()
}

// causedBy returns a context that records the origin of a change.
func causedBy(c *rest.Request) context.Context {
	return events.WithCause(c.R.Context(), map[string]string{events.AttrCaller: string(c.Caller.ID)})
}

// expectedItem returns the revision that a conditional write requires. Zero means that
// the item must not exist.
func expectedItem(c *rest.Request) (*uint64, error) {
	none := strings.TrimSpace(rest.Header(c.R, "If-None-Match"))
	if none != "" {
		if none != "*" || rest.Header(c.R, "If-Match") != "" {
			return nil, rest.BadRequest("If-None-Match must be * and cannot be combined with If-Match")
		}
		return new(uint64), nil
	}
	revision, err := rest.ExpectedRevision(c)
	if err != nil || revision == 0 {
		return nil, err
	}
	return &revision, nil
}

// itemError reports a failed condition as 412, as HTTP's conditional requests do.
func itemError(err error) error {
	if errors.Is(err, table.ErrConflict) {
		return rest.Error(http.StatusPreconditionFailed, wire.CodePrecondition, err.Error())
	}
	return err
}
