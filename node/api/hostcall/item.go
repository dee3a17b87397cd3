package hostcall

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/table"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// item serves the operations on tables and buckets.
func (s *Server) item(ctx context.Context, r *request) (*plugins.HostReply, error) {
	in := r.source()
	source := r.in
	if source == nil {
		errorType := frame.ErrorNotFound
		if r.options[frame.OptionStrict] == "true" {
			errorType = frame.ErrorInvalid
		}
		return nil, problem(errorType, "app %s has no %s %s", in.App, in.Kind, in.Name)
	}
	if typed.Is(source) {
		return s.typedItem(ctx, r, source)
	}
	var serve func(context.Context, *request, *clusterpb.Source, string) (*plugins.HostReply, error)
	if in.Kind == state.TableSource {
		serve = map[string]func(context.Context, *request, *clusterpb.Source, string) (*plugins.HostReply, error){
			frame.OpGet: s.getItem, frame.OpPut: s.putItem, frame.OpDelete: s.deleteItem, frame.OpList: s.listItems,
		}[r.Op]
	} else {
		serve = map[string]func(context.Context, *request, *clusterpb.Source, string) (*plugins.HostReply, error){
			frame.OpGet: s.getObject, frame.OpPut: s.putObject, frame.OpDelete: s.deleteObject, frame.OpList: s.listObjects,
			frame.OpUpload: s.uploadPart, frame.OpAbort: s.abortUpload,
		}[r.Op]
	}
	return serve(ctx, r, source, r.on.Key)
}

// expected returns the revision that a conditional write requires, or nil.
func (r *request) expected() (*uint64, error) {
	n, err := r.number(frame.OptionRevision, -1)
	if err != nil || n < 0 {
		return nil, err
	}
	revision := uint64(n)
	return &revision, nil
}

func (s *Server) getItem(ctx context.Context, r *request, in *clusterpb.Source, key string) (*plugins.HostReply, error) {
	item, err := s.cfg.Tables.Get(ctx, table.Of(in), key)
	if err != nil {
		return nil, err
	}
	reply := newReply(
		frame.OptionRevision, decimal(item.GetRevision()), frame.OptionModified, decimal(uint64(item.GetModifiedUnixMs())),
		frame.OptionSize, decimal(uint64(len(item.GetValue()))),
	)
	reply.Body = item.GetValue()
	return reply, nil
}

func (s *Server) putItem(ctx context.Context, r *request, in *clusterpb.Source, key string) (*plugins.HostReply, error) {
	var w table.WriteOptions
	var err error
	if w.If, err = r.expected(); err != nil {
		return nil, err
	}
	itemTTL := time.Duration(in.GetTtlMs()) * time.Millisecond
	if w.TTL, err = r.millis(frame.OptionTTL, itemTTL); err != nil {
		return nil, err
	}
	// Copy the body: after a timeout the write may continue while another call reuses
	// the buffer.
	revision, err := s.cfg.Tables.Put(ctx, table.Of(in), key, bytes.Clone(r.Body), w)
	if err != nil {
		return nil, err
	}
	return newReply(frame.OptionRevision, decimal(revision)), nil
}

func (s *Server) deleteItem(ctx context.Context, r *request, in *clusterpb.Source, key string) (*plugins.HostReply, error) {
	revision, err := r.expected()
	if err != nil {
		return nil, err
	}
	return newReply(), s.cfg.Tables.Delete(ctx, table.Of(in), key, revision)
}

// pageBytes is the approximate total size of the values in a page. Base64 adds a third.
const pageBytes = 1 << 20

func (s *Server) listItems(ctx context.Context, r *request, in *clusterpb.Source, prefix string) (*plugins.HostReply, error) {
	limit, err := r.number(frame.OptionMax, table.MaxList)
	if err != nil {
		return nil, err
	}
	items, more, err := s.cfg.Tables.List(ctx, table.Of(in), prefix, r.options[frame.OptionAfter], int(min(limit, table.MaxList)))
	if err != nil {
		return nil, err
	}
	page := frame.ItemPage{Items: []frame.PageItem{}}
	bytes := 0
	for i, item := range items {
		page.Items = append(page.Items, frame.PageItem{
			Key: item.GetKey(), Revision: item.GetRevision(), Modified: item.GetModifiedUnixMs(),
			Size: int64(len(item.GetValue())), Value: item.GetValue(),
		})
		bytes += len(item.GetValue())
		if bytes > pageBytes && i < len(items)-1 {
			more = true
			break
		}
	}
	if more && len(page.Items) > 0 {
		page.Next = page.Items[len(page.Items)-1].Key
	}
	return pageReply(&page)
}

func pageReply(page *frame.ItemPage) (*plugins.HostReply, error) {
	body, err := json.Marshal(page)
	if err != nil {
		return nil, fmt.Errorf("encode page: %w", err)
	}
	reply := &plugins.HostReply{Body: body}
	reply.ContentType = "application/json"
	return reply, nil
}
