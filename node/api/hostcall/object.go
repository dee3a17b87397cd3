package hostcall

import (
	"bytes"
	"context"
	"fmt"
	"io"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// headerType is the stored header that holds an object's content type, as in the S3
// API.
const headerType = "Content-Type"

// condition returns the precondition of a write, or nil.
func (r *request) condition() (bucket.Condition, error) {
	want, err := r.expected()
	if want == nil || err != nil {
		return nil, err
	}
	return func(old *bucket.Object) error {
		isNew := old == nil && *want == 0
		unchanged := old != nil && old.Revision == *want
		if isNew || unchanged {
			return nil
		}
		return bucket.ErrPrecondition
	}, nil
}

func (s *Server) getObject(ctx context.Context, r *request, in *clusterpb.Source, key string) (*plugins.HostReply, error) {
	o, err := s.cfg.Buckets.Get(ctx, bucket.Of(in), key)
	if err != nil {
		return nil, err
	}
	offset, err := r.number(frame.OptionOffset, 0)
	if err != nil {
		return nil, err
	}
	offset = min(offset, o.GetBytes())
	length, err := r.number(frame.OptionLength, o.GetBytes())
	if err != nil {
		return nil, err
	}
	length = min(length, o.GetBytes()-offset)
	if length > s.cfg.MaxBody {
		return nil, problem(frame.ErrorTooLarge, "the object has %d bytes; one call carries %d, so read it in parts", o.GetBytes(), s.cfg.MaxBody)
	}
	reply := newReply(
		frame.OptionRevision, decimal(o.Revision), frame.OptionModified, decimal(uint64(o.Modified.UnixMilli())),
		frame.OptionSize, decimal(uint64(o.GetBytes())),
	)
	for name, value := range o.GetMetadata() {
		reply.Attributes = append(reply.Attributes, frame.Attribute{Name: name, Value: value})
	}
	reply.ContentType = o.GetHeaders()[headerType]
	if err := budget.From(ctx).Cover(2 * length); err != nil {
		return nil, err
	}
	reply.Body = make([]byte, length)
	if length == 0 {
		return reply, nil
	}
	content := s.cfg.Buckets.Read(ctx, o, offset, length)
	defer content.Close()
	if _, err := io.ReadFull(content, reply.Body); err != nil {
		return nil, fmt.Errorf("read object: %w", err)
	}
	return reply, nil
}

func (s *Server) putObject(ctx context.Context, r *request, in *clusterpb.Source, key string) (*plugins.HostReply, error) {
	condition, err := r.condition()
	if err != nil {
		return nil, err
	}
	var o *bucket.Object
	var u *bucket.Upload
	if r.options[frame.OptionUpload] == "" {
		w := bucket.WriteOptions{Headers: r.headers(), Metadata: r.attributes, If: condition}
		o, err = s.cfg.Buckets.Put(ctx, bucket.Of(in), key, bytes.NewReader(r.Body), w)
	} else if u, err = s.putPart(ctx, r, in, key); err == nil {
		o, err = s.cfg.Buckets.Complete(ctx, bucket.Of(in), u, bucket.Completion{If: condition})
	}
	if err != nil {
		return nil, err
	}
	return newReply(frame.OptionRevision, decimal(o.Revision), frame.OptionSize, decimal(uint64(o.GetBytes()))), nil
}

func (r *request) headers() map[string]string {
	if r.ContentType == "" {
		return nil
	}
	return map[string]string{headerType: r.ContentType}
}

func (s *Server) uploadPart(ctx context.Context, r *request, in *clusterpb.Source, key string) (*plugins.HostReply, error) {
	u, err := s.putPart(ctx, r, in, key)
	if err != nil {
		return nil, err
	}
	return newReply(frame.OptionUpload, u.ID), nil
}

// putPart adds the body to the request's upload, or to a new one.
func (s *Server) putPart(ctx context.Context, r *request, in *clusterpb.Source, key string) (u *bucket.Upload, err error) {
	number, err := r.number(frame.OptionPart, 1)
	if err != nil {
		return nil, err
	}
	if id := r.options[frame.OptionUpload]; id != "" {
		u, err = s.cfg.Buckets.Upload(ctx, bucket.Of(in), key, id)
	} else {
		u, err = s.cfg.Buckets.Begin(ctx, bucket.Of(in), &eventspb.Upload{Key: key, Headers: r.headers(), Metadata: r.attributes})
	}
	if err == nil && len(r.Body) > 0 {
		_, err = s.cfg.Buckets.PutPart(ctx, bucket.Of(in), u, int(number), bytes.NewReader(r.Body), nil)
	}
	return u, err
}

func (s *Server) abortUpload(ctx context.Context, r *request, in *clusterpb.Source, key string) (*plugins.HostReply, error) {
	u, err := s.cfg.Buckets.Upload(ctx, bucket.Of(in), key, r.options[frame.OptionUpload])
	if err != nil {
		return nil, err
	}
	return newReply(), s.cfg.Buckets.Abort(ctx, bucket.Of(in), u)
}

func (s *Server) deleteObject(ctx context.Context, r *request, in *clusterpb.Source, key string) (*plugins.HostReply, error) {
	condition, err := r.condition()
	if err != nil {
		return nil, err
	}
	return newReply(), s.cfg.Buckets.Remove(ctx, bucket.Of(in), key, condition)
}

func (s *Server) listObjects(ctx context.Context, r *request, in *clusterpb.Source, prefix string) (*plugins.HostReply, error) {
	limit, err := r.number(frame.OptionMax, bucket.MaxList)
	if err != nil {
		return nil, err
	}
	found, err := s.cfg.Buckets.List(ctx, bucket.Of(in), bucket.ListRequest{
		Prefix: prefix, After: r.options[frame.OptionAfter], Max: int(min(max(limit, 1), bucket.MaxList)),
	})
	if err != nil {
		return nil, err
	}
	page := frame.ItemPage{Items: []frame.PageItem{}, Next: found.Next}
	for _, o := range found.Objects {
		page.Items = append(page.Items, frame.PageItem{
			Key: o.Key, Revision: o.Revision, Modified: o.Modified.UnixMilli(), Size: o.GetBytes(),
		})
	}
	return pageReply(&page)
}
