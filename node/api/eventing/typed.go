package eventing

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/table"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
)

// typedSource returns the table in the request's path, which must be typed.
func (s *Items) typedSource(c *rest.Request) (*clusterpb.Source, error) {
	source, err := s.sourceOf(c)
	if err == nil && !typed.Is(source) {
		return nil, rest.BadRequest(fmt.Sprintf(
			"table %s holds plain values, and this needs a typed table; create one with `covey table create NAME --key ATTRIBUTE`", source.GetName()))
	}
	return source, err
}

// listTyped serves GET …/items for a typed table.
func (s *Items) listTyped(c *rest.Request, source *clusterpb.Source) error {
	q := c.Query()
	limit := listMax(q)
	if q.Err != nil {
		return q.Err
	}
	t, page, err := s.scan(c, source, q.Get("prefix"), int(limit))
	if err != nil {
		return err
	}
	out := wire.Items{Items: []wire.Item{}, More: page.LastKey != nil, Typed: true}
	if out.More {
		out.Next = typed.PlainJSON(page.LastKey.Plain())
	}
	for _, item := range page.Items {
		out.Items = append(out.Items, wire.Item{Key: typed.PlainJSON(t.Key.Of(item).Plain()), Text: typed.PlainJSON(item.Plain())})
	}
	return c.Reply(http.StatusOK, out)
}

// scan reads the page that follows the key in ?after=. With a limit of 0, only its size ends it.
func (s *Items) scan(c *rest.Request, source *clusterpb.Source, prefix string, limit int) (*typed.Table, typed.Page, error) {
	t, err := s.Typed.Open(c.R.Context(), source)
	if err != nil {
		return nil, typed.Page{}, err
	}
	query := typed.Query{Limit: limit}
	if after := c.Query().Get("after"); after != "" {
		query.After, err = t.Key.ParsePlain(after)
		if err != nil {
			return nil, typed.Page{}, requestError(err)
		}
	}
	if prefix != "" {
		page, err := s.Typed.Search(c.R.Context(), t, prefix, query)
		return t, page, requestError(err)
	}
	page, err := s.Typed.Query(c.R.Context(), t, query)
	return t, page, requestError(err)
}

// getTyped serves GET on an item of a typed table.
func (s *Items) getTyped(c *rest.Request, source *clusterpb.Source) error {
	ctx := c.R.Context()
	t, err := s.Typed.Open(ctx, source)
	if err != nil {
		return err
	}
	key, err := t.Key.ParsePlain(c.R.PathValue("key"))
	if err != nil {
		return requestError(err)
	}
	ref, err := t.Ref(key)
	if err != nil {
		return requestError(err)
	}
	items, err := s.Typed.Get(ctx, ref)
	if err != nil {
		return err
	}
	if items[0] == nil {
		return table.ErrNotFound
	}
	text := typed.PlainJSON(items[0].Plain()) + "\n"
	if err := budget.From(ctx).Cover(2 * int64(len(text))); err != nil {
		return err
	}
	h := c.W.Header()
	h.Set("Content-Type", "application/json")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Length", strconv.Itoa(len(text)))
	h.Set(wire.HeaderLength, h.Get("Content-Length"))
	_, _ = io.WriteString(c.W, text) // fails only if the client disconnected
	return nil
}

// requestError reports DynamoDB's validation errors as 400. It accepts nil.
func requestError(err error) error {
	if invalid, ok := errors.AsType[*attribute.Error](err); ok {
		return rest.BadRequest(invalid.Message)
	}
	return err
}

// tableStatus serves GET …/status.
func (s *Items) tableStatus(c *rest.Request) error {
	ctx := c.R.Context()
	// With an outdated definition, a new index would not appear as building.
	if _, err := s.Control.Consistent(ctx); err != nil {
		return err
	}
	source, err := s.typedSource(c)
	if err != nil {
		return err
	}
	definition, err := typed.DefinitionOf(source)
	if err != nil {
		return err
	}
	status, err := s.Typed.Status(ctx, source)
	if err != nil {
		return err
	}
	out := wire.TableStatus{Items: status.Items, Bytes: status.Bytes, Indexes: []wire.IndexStatus{}}
	for _, index := range definition.Indexes {
		state := wire.IndexReady
		if slices.Contains(status.Building, index.Name) {
			state = wire.IndexBuilding
		}
		out.Indexes = append(out.Indexes, wire.IndexStatus{Name: index.Name, Definition: index.String(), State: state})
	}
	if !status.Backfilling() {
		return c.Reply(http.StatusOK, out)
	}
	out.Backfill = &wire.Backfill{
		App: source.GetApp(), Table: source.GetName(),
		Indexes: status.Building, Expiry: status.ExpiryPending, Done: status.Backfilled, Items: status.Items,
	}
	for _, reported := range s.Backfills(ctx) {
		if reported.App == source.GetApp() && reported.Table == source.GetName() {
			out.Backfill.Error = reported.Error
			out.Backfill.Remedy = reported.Remedy
		}
	}
	return c.Reply(http.StatusOK, out)
}
