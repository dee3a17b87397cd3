package covey

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/value"
)

// Store is a table or bucket in the function's app. Its methods need a context from a
// handler or [OnInit].
type Store struct{ name string }

// Table returns a key-value table. It holds values of up to 64 KiB and supports
// conditional writes.
//
// In a typed table, a key is a JSON object such as {"buyer":"ann","placed":3}, or the bare value if there is no
// sort key. A value is a struct or a map. Such a table has no revisions, times to live or prefixes.
func Table(name string) Store { return Store{"table/" + name} }

// Bucket returns an object bucket. To stream a large object, use [Store.Open], or pass an
// [io.Reader] to [Store.Put].
func Bucket(name string) Store { return Store{"bucket/" + name} }

// Item is a table entry or an object.
type Item struct {
	Key string
	// Value is nil when listing a bucket.
	Value       []byte
	ContentType string
	// Revision increases with each write to the key. See [IfRevision].
	Revision uint64
	Modified time.Time
	// Size is the size of the whole object, even if Value holds only a range.
	Size int64
	// Metadata is an object's user-defined metadata.
	Metadata map[string]string
}

// Decode unmarshals the JSON value into v.
func (i *Item) Decode(v any) error {
	if err := value.Unmarshal(i.Value, v); err != nil {
		return fmt.Errorf("decode item %s: %w", i.Key, err)
	}
	return nil
}

// ItemOption configures a [Store] operation.
type ItemOption func(*frame.HostRequest)

func itemOption(name string, value int64) ItemOption {
	return func(r *frame.HostRequest) {
		r.Attributes = append(r.Attributes, frame.Attribute{Name: name, Value: strconv.FormatInt(value, 10)})
	}
}

// IfRevision makes a write conditional on the item's revision; 0 means that the item
// must not exist. On a mismatch the write fails with [ErrConflict]: read the item again
// and retry.
func IfRevision(revision uint64) ItemOption { return itemOption(frame.OptionRevision, int64(revision)) }

// WithTTL makes a table item expire after d.
func WithTTL(d time.Duration) ItemOption { return itemOption(frame.OptionTTL, d.Milliseconds()) }

// WithRange reads length bytes of an object, starting at offset.
func WithRange(offset, length int64) ItemOption {
	return func(r *frame.HostRequest) {
		itemOption(frame.OptionOffset, offset)(r)
		itemOption(frame.OptionLength, length)(r)
	}
}

// WithContentType sets an object's content type. The default depends on the value's
// type.
func WithContentType(contentType string) ItemOption {
	return func(r *frame.HostRequest) { r.ContentType = contentType }
}

// WithMetadata adds metadata to an object.
func WithMetadata(name, value string) ItemOption {
	return func(r *frame.HostRequest) {
		r.Attributes = append(r.Attributes, frame.Attribute{Name: name, Value: value})
	}
}

func (s Store) callHost(ctx context.Context, op, key string, request frame.HostRequest, body []byte, options []ItemOption) (*hostReply, error) {
	request.Op = op
	request.Target = s.name + "/" + key
	for _, option := range options {
		option(&request)
	}
	return callHost(ctx, &request, body)
}

// Get returns an item, or an error that matches [ErrNotFound]. A missing table or bucket is another error.
func (s Store) Get(ctx context.Context, key string, options ...ItemOption) (*Item, error) {
	r, err := s.Open(ctx, key, options...)
	if err != nil {
		return nil, err
	}
	r.Value = r.part
	if r.offset < r.end {
		r.Value = make([]byte, int64(len(r.part))+r.end-r.offset)
		if _, err := io.ReadFull(r, r.Value); err != nil {
			return nil, err
		}
	}
	return r.Item, nil
}

// get reads as much as fits one host call.
func (s Store) get(ctx context.Context, key string, options ...ItemOption) (*Item, error) {
	strict := frame.HostRequest{Attributes: frame.Attributes{{Name: frame.OptionStrict, Value: "true"}}}
	reply, err := s.callHost(ctx, frame.OpGet, key, strict, nil, options)
	if err != nil {
		return nil, err
	}
	item := &Item{
		Key: key, Value: reply.body, ContentType: reply.contentType, Revision: reply.number(frame.OptionRevision),
		Modified: time.UnixMilli(int64(reply.number(frame.OptionModified))), Size: int64(reply.number(frame.OptionSize)),
	}
	for _, a := range reply.attributes {
		if strings.HasPrefix(a.Name, frame.OptionPrefix) {
			continue
		}
		if item.Metadata == nil {
			item.Metadata = map[string]string{}
		}
		item.Metadata[a.Name] = a.Value
	}
	return item, nil
}

// Put writes an item and returns its revision. A []byte, string or [io.Reader] is stored
// unchanged; other values are encoded as JSON.
func (s Store) Put(ctx context.Context, key string, value any, options ...ItemOption) (revision uint64, err error) {
	if r, ok := value.(io.Reader); ok {
		return s.upload(ctx, key, r, "", options)
	}
	body, contentType, err := encode(value)
	if err != nil {
		return 0, err
	}
	if len(body) > frame.PartSize {
		return s.upload(ctx, key, bytes.NewReader(body), contentType, options)
	}
	reply, err := s.callHost(ctx, frame.OpPut, key, frame.HostRequest{ContentType: contentType}, body, options)
	if err != nil {
		return 0, err
	}
	return reply.number(frame.OptionRevision), nil
}

// Delete removes an item. Deleting a missing item is not an error.
func (s Store) Delete(ctx context.Context, key string, options ...ItemOption) error {
	_, err := s.callHost(ctx, frame.OpDelete, key, frame.HostRequest{}, nil, options)
	return err
}

// List iterates in key order over the items whose keys start with prefix, fetching
// pages as needed. It stops after an error.
func (s Store) List(ctx context.Context, prefix string) iter.Seq2[*Item, error] {
	return func(yield func(*Item, error) bool) {
		for after := ""; ; {
			var page frame.ItemPage
			request := frame.HostRequest{Attributes: frame.Attributes{{Name: frame.OptionAfter, Value: after}}}
			reply, err := s.callHost(ctx, frame.OpList, prefix, request, nil, nil)
			if err == nil {
				err = json.Unmarshal(reply.body, &page)
			}
			if err != nil {
				yield(nil, err)
				return
			}
			for _, i := range page.Items {
				item := &Item{Key: i.Key, Value: i.Value, Revision: i.Revision, Modified: time.UnixMilli(i.Modified), Size: i.Size}
				if !yield(item, nil) {
					return
				}
			}
			after = page.Next
			if after == "" {
				return
			}
		}
	}
}
