package api

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/table"
	"github.com/covey-dev/covey/node/client/wire"
)

// tableOf is the table of a path.
func (s *Server) tableOf(c *call) (table.Table, time.Duration, error) {
	key := state.SourceKey{Kind: state.TableSource, App: appOf(c.r), Name: c.r.PathValue("table")}
	if s.cfg.Tables == nil {
		return table.Table{}, 0, errNoEvents
	}
	source := s.cfg.Control.View().Source(key)
	if source == nil {
		return table.Table{}, 0, noSource(key)
	}
	return table.Table{App: string(key.App), Name: key.Name}, time.Duration(source.GetTtlMs()) * time.Millisecond, nil
}

// listItems serves GET …/items: those whose keys begin with ?prefix= and sort after
// ?after=.
func (s *Server) listItems(c *call) error {
	in, _, err := s.tableOf(c)
	if err != nil {
		return err
	}
	most, err := listMax(c)
	if err != nil {
		return err
	}
	query := c.r.URL.Query()
	if !utf8.ValidString(query.Get("prefix") + query.Get("after")) {
		return badRequest("prefix and after must be UTF-8")
	}
	items, more, err := s.cfg.Tables.List(c.r.Context(), in, query.Get("prefix"), query.Get("after"), int(most))
	if err != nil {
		return err
	}
	out := wire.Items{Items: []wire.Item{}, More: more}
	for _, item := range items {
		out.Items = append(out.Items, itemOf(item))
	}
	return c.reply(http.StatusOK, out)
}

// itemOf shows an item; nil is nil.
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

// getItem serves GET on an item: its value as the body, its revision as the ETag.
func (s *Server) getItem(c *call) error {
	in, _, err := s.tableOf(c)
	if err != nil {
		return err
	}
	item, err := s.cfg.Tables.Get(c.r.Context(), in, c.r.PathValue("key"))
	if err != nil {
		return itemError(err)
	}
	h := c.w.Header()
	h.Set("ETag", revisionTag(item.GetRevision()))
	h.Set("Last-Modified", time.UnixMilli(item.GetModifiedUnixMs()).UTC().Format(http.TimeFormat))
	h.Set("Content-Type", "application/octet-stream")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Length", strconv.Itoa(len(item.GetValue())))
	c.w.WriteHeader(http.StatusOK)
	_, _ = c.w.Write(item.GetValue()) // a client that left needs no answer
	return nil
}

// putItem serves PUT on an item: the body is its value. If-Match holds it to a revision,
// If-None-Match: * to there being none; ?ttl= says how long it lasts.
func (s *Server) putItem(c *call) error {
	in, ttl, err := s.tableOf(c)
	if err != nil {
		return err
	}
	w := table.Write{TTL: ttl}
	if w.If, err = expectedItem(c); err != nil {
		return err
	}
	if text := c.r.URL.Query().Get("ttl"); text != "" {
		if w.TTL, err = time.ParseDuration(text); err != nil || w.TTL < 0 {
			return badRequest("ttl is not a duration such as 10m; 0 means for ever")
		}
	}
	value, err := io.ReadAll(http.MaxBytesReader(c.w, c.r.Body, table.ValueMax))
	if err != nil {
		if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
			return err
		}
		return bodyError(err)
	}
	revision, err := s.cfg.Tables.Put(causedBy(c), in, c.r.PathValue("key"), value, w)
	if err != nil {
		return itemError(err)
	}
	c.w.Header().Set("ETag", revisionTag(revision))
	return c.reply(http.StatusOK, wire.Revision{Revision: revision})
}

// deleteItem serves DELETE on an item, with If-Match as for PUT.
func (s *Server) deleteItem(c *call) error {
	in, _, err := s.tableOf(c)
	if err != nil {
		return err
	}
	expected, err := expectedItem(c)
	if err != nil {
		return err
	}
	if err := s.cfg.Tables.Delete(causedBy(c), in, c.r.PathValue("key"), expected); err != nil {
		return itemError(err)
	}
	return c.done()
}

// causedBy has the change tell who made it.
func causedBy(c *call) context.Context {
	return events.WithCause(c.r.Context(), map[string]string{events.AttrCaller: string(c.who.ID)})
}

// expectedItem reads which revision an item must have; 0 means that there must be none.
func expectedItem(c *call) (*uint64, error) {
	none := strings.TrimSpace(header(c.r, "If-None-Match"))
	if none != "" {
		if none != "*" || header(c.r, "If-Match") != "" {
			return nil, badRequest("If-None-Match can only be *, and goes without If-Match")
		}
		return new(uint64), nil
	}
	revision, err := expectedRevision(c)
	if err != nil || revision == 0 {
		return nil, err
	}
	return &revision, nil
}

// itemError gives the errors of package table their status.
func itemError(err error) error {
	switch {
	case errors.Is(err, table.ErrNotFound):
		return notFound("there is no such item")
	case errors.Is(err, table.ErrBadKey):
		return badRequest(table.ErrBadKey.Error())
	case errors.Is(err, table.ErrConflict):
		return refusal(http.StatusPreconditionFailed, wire.CodePrecondition, table.ErrConflict.Error())
	}
	return err
}
