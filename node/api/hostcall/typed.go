package hostcall

import (
	"context"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/table"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

const (
	// maxPlainItem limits the JSON of a typed table's item, in bytes. It leaves room for escapes.
	maxPlainItem = 2 * attribute.MaxItemBytes
	// plainExpansion is the most memory that a byte of it takes, once it is decoded and converted.
	plainExpansion = 64
)

// permissionOf returns what a call needs. As in DynamoDB's API, a permission's prefix applies to a
// typed table's partition key, and only if that is a string.
func permissionOf(r *request) permission.Request {
	if !typed.Is(r.in) {
		return r.on
	}
	q := r.on
	q.Key = ""
	if definition, err := typed.DefinitionOf(r.in); err == nil && r.Op != frame.OpList {
		key, _ := definition.Key.ParsePlain(r.on.Key) // the call reports a bad one, if it is allowed
		partition, _ := key[definition.Key[0].Name].(attribute.String)
		q.Key = string(partition)
	}
	return q
}

// typedItem serves the operations on a typed table, whose keys and values are plain JSON.
func (s *Server) typedItem(ctx context.Context, r *request, source *clusterpb.Source) (*plugins.HostReply, error) {
	if r.options[frame.OptionRevision] != "" || r.options[frame.OptionTTL] != "" {
		return nil, problem(frame.ErrorInvalid, "table %s is typed, so it has no revisions, and its items expire by an attribute; "+
			"for a conditional write, use a DynamoDB client", source.GetName())
	}
	t, err := s.cfg.Typed.Open(ctx, source)
	if err != nil {
		return nil, err
	}
	if r.Op == frame.OpList {
		return s.listTyped(ctx, r, t)
	}
	key, err := t.Key.ParsePlain(r.on.Key)
	if err != nil {
		return nil, err
	}
	var write typed.Write
	switch r.Op {
	case frame.OpGet:
		return s.getTyped(ctx, t, key)
	case frame.OpPut:
		write, err = plainPut(ctx, t, key, r.Body)
	default:
		write, err = t.Delete(key)
	}
	if err != nil {
		return nil, err
	}
	_, err = s.cfg.Typed.WriteEach(ctx, []typed.Write{write}, nil)
	return newReply(), err
}

func (s *Server) getTyped(ctx context.Context, t *typed.Table, key attribute.Item) (*plugins.HostReply, error) {
	ref, err := t.Ref(key)
	if err != nil {
		return nil, err
	}
	items, err := s.cfg.Typed.Get(ctx, ref)
	if err != nil {
		return nil, err
	} else if items[0] == nil {
		return nil, table.ErrNotFound
	}
	body := []byte(typed.PlainJSON(items[0].Plain()))
	reply := newReply(frame.OptionSize, decimal(uint64(len(body))))
	reply.Body = body
	reply.ContentType = "application/json"
	return reply, nil
}

func plainPut(ctx context.Context, t *typed.Table, key attribute.Item, value []byte) (none typed.Write, _ error) {
	if len(value) > maxPlainItem {
		return none, problem(frame.ErrorTooLarge, "an item must be at most %d KiB", attribute.MaxItemBytes>>10)
	}
	if err := budget.From(ctx).Cover(plainExpansion * int64(len(value))); err != nil {
		return none, err
	}
	return t.PutPlain(key, value)
}

func (s *Server) listTyped(ctx context.Context, r *request, t *typed.Table) (*plugins.HostReply, error) {
	if r.on.Key != "" {
		return nil, problem(frame.ErrorInvalid, "a typed table cannot be listed by prefix; list all of it, or send a Query with a DynamoDB client")
	}
	limit, err := r.number(frame.OptionMax, table.MaxList)
	if err != nil {
		return nil, err
	}
	query := typed.Query{Limit: int(min(max(limit, 1), table.MaxList))}
	if after := r.options[frame.OptionAfter]; after != "" {
		if query.After, err = t.Key.ParsePlain(after); err != nil {
			return nil, err
		}
	}
	found, err := s.cfg.Typed.Query(ctx, t, query)
	if err != nil {
		return nil, err
	}
	page := frame.ItemPage{Items: []frame.PageItem{}}
	bytes := 0
	for _, item := range found.Items {
		if bytes > pageBytes { // escapes can make the JSON several times as large as the items
			break
		}
		value := []byte(typed.PlainJSON(item.Plain()))
		page.Items = append(page.Items, frame.PageItem{Key: typed.PlainJSON(t.Key.Of(item).Plain()), Size: int64(len(value)), Value: value})
		bytes += len(value)
	}
	if len(page.Items) < len(found.Items) {
		page.Next = page.Items[len(page.Items)-1].Key
	} else if found.LastKey != nil {
		page.Next = typed.PlainJSON(found.LastKey.Plain())
	}
	return pageReply(&page)
}
