package bucket

import (
	"context"
	"fmt"
	"strings"

	"github.com/covey-dev/covey/events/eventspb"
)

// ListMax bounds one listing.
const ListMax = 1000

// ListRequest selects objects by their keys.
type ListRequest struct {
	Prefix string
	// Delimiter puts keys together that are the same up to its first appearance after
	// the prefix: "/" lists a folder.
	Delimiter string
	// After is the last key or common prefix that is already known.
	After string
	// Max bounds objects and common prefixes together; at most [ListMax].
	Max int
}

// Listing is a page of objects, in the order of their keys.
type Listing struct {
	Objects []*Object
	// Prefixes are what the delimiter put together, with the delimiter at their end.
	Prefixes []string
	// Next is After for the page that follows; empty on the last one.
	Next string
}

// beyond sorts after nearly every text that can follow a prefix: the greatest
// character, a few times.
const beyond = "\U0010FFFF\U0010FFFF\U0010FFFF\U0010FFFF"

// firstPage is how many keys are read at first after a common prefix was passed over:
// the next one is often close.
const firstPage = 32

// List returns a page of a bucket's objects. It reads no further than the page needs,
// however many keys a common prefix stands for.
func (s *Store) List(ctx context.Context, in Bucket, req ListRequest) (*Listing, error) {
	l := lister{req: req, out: &Listing{}}
	left := min(max(req.Max, 0), ListMax)
	if left == 0 {
		return l.out, nil
	}
	after, page := l.start(), firstPage
	if req.Delimiter == "" {
		page = left + 1
	}
	for {
		items, err := s.items.Range(ctx, &eventspb.RangeRequest{Space: in.space(), Prefix: req.Prefix, After: after, Max: int32(page)})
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
		if page = min(2*page, ListMax+1); l.common(after) != "" {
			after, page = max(after, l.common(after)+beyond), firstPage
		}
	}
}

// lister is a listing under way.
type lister struct {
	req ListRequest
	out *Listing
	// last is the newest key or common prefix of the page.
	last string
}

// start returns the key that the listing begins after. A common prefix that was the
// last of its page stands for all its keys.
func (l *lister) start() string {
	if l.req.After != "" && l.common(l.req.After) == l.req.After {
		l.last = l.req.After
		return l.req.After + beyond
	}
	return l.req.After
}

// common returns the common prefix that a key belongs to, or nothing.
func (l *lister) common(key string) string {
	rest, ok := strings.CutPrefix(key, l.req.Prefix)
	if !ok || l.req.Delimiter == "" {
		return ""
	}
	i := strings.Index(rest, l.req.Delimiter)
	if i < 0 {
		return ""
	}
	return key[:len(l.req.Prefix)+i+len(l.req.Delimiter)]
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
