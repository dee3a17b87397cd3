package bucket

import (
	"context"
	"fmt"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// MaxList is the maximum page size.
const MaxList = 1000

// ListRequest selects objects by their keys.
type ListRequest struct {
	Prefix string
	// Delimiter groups keys that are equal up to its first occurrence after the prefix.
	// Use "/" to list a directory.
	Delimiter string
	// After is the last key or common prefix of the previous page.
	After string
	// Max limits the total of objects and common prefixes. It is capped at [MaxList].
	Max int
}

// Listing is a page of objects in key order.
type Listing struct {
	Objects []*Object
	// Prefixes lists the common prefixes, including the trailing delimiter.
	Prefixes []string
	// Next is the After value for the next page, or empty on the last page.
	Next string
}

// maxSuffix sorts after almost any string that can follow a prefix.
const maxSuffix = "\U0010FFFF\U0010FFFF\U0010FFFF\U0010FFFF"

// List returns a page of a bucket's objects. It skips over the keys under a common
// prefix instead of reading them all.
func (s *Store) List(ctx context.Context, in Bucket, req ListRequest) (*Listing, error) {
	l := lister{req: req, out: &Listing{}}
	left := min(max(req.Max, 0), MaxList)
	if left == 0 {
		return l.out, nil
	}
	after := l.start()
	for {
		items, err := s.items.Range(ctx, &eventspb.RangeRequest{
			Keyspace: in.StoredName(), Prefix: req.Prefix, Delimiter: req.Delimiter, After: after, Max: int32(left + 1),
		})
		if err != nil {
			return nil, fmt.Errorf("list objects: %w", err)
		}
		for _, item := range items.GetItems() {
			after = item.GetKey()
			common := l.common(after)
			if common != "" && common == l.last {
				continue
			}
			if left == 0 {
				l.out.Next = l.last
				return l.out, nil
			}
			left--
			if err := l.add(item, common); err != nil {
				return nil, err
			}
		}
		if !items.GetMore() {
			return l.out, nil
		}
		if common := l.common(after); common != "" {
			after = max(after, common+maxSuffix)
		}
	}
}

// lister holds the state of one List call.
type lister struct {
	req ListRequest
	out *Listing
	// last is the key or common prefix most recently added to the page.
	last string
}

// start returns the key to list after. If the previous page ended with a common prefix,
// all keys under it are skipped.
func (l *lister) start() string {
	if l.req.After != "" && l.common(l.req.After) == l.req.After {
		l.last = l.req.After
		return l.req.After + maxSuffix
	}
	return l.req.After
}

// common returns a key's common prefix, or "".
func (l *lister) common(key string) string {
	return events.CommonPrefix(key, l.req.Prefix, l.req.Delimiter)
}

func (l *lister) add(item *eventspb.Item, common string) error {
	if common != "" {
		l.last = common
		l.out.Prefixes = append(l.out.Prefixes, common)
		return nil
	}
	l.last = item.GetKey()
	o, err := objectOf(item)
	l.out.Objects = append(l.out.Objects, o)
	return err
}
