package s3

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/covey-dev/covey/events/bucket"
)

// matches reports whether list contains etag or "*".
func matches(list, etag string) bool {
	for one := range strings.SplitSeq(list, ",") {
		one = strings.Trim(strings.TrimPrefix(strings.TrimSpace(one), "W/"), `"`)
		if one == "*" || one == etag {
			return true
		}
	}
	return false
}

// since reports whether o was modified after the time in header. If the time is
// invalid, ok is false and the header must be ignored (RFC 9110).
func since(o *bucket.Object, header string) (after, ok bool) {
	t, err := http.ParseTime(header)
	return o.Modified.Truncate(time.Second).After(t), err == nil
}

// conditions evaluates the four conditional headers in the order of RFC 9110. prefix
// selects the variants for a copy source.
func conditions(h http.Header, prefix string, o *bucket.Object) error {
	if match := h.Get(prefix + "If-Match"); match != "" {
		if !matches(match, o.GetEtag()) {
			return bucket.ErrPrecondition
		}
	} else if after, ok := since(o, h.Get(prefix+"If-Unmodified-Since")); ok && after {
		return bucket.ErrPrecondition
	}
	if match := h.Get(prefix + "If-None-Match"); match != "" {
		if matches(match, o.GetEtag()) {
			return errNotModified
		}
	} else if after, ok := since(o, h.Get(prefix+"If-Modified-Since")); ok && !after {
		return errNotModified
	}
	return nil
}

// condition returns the precondition of a write or delete, from If-Match and
// "If-None-Match: *". It returns nil if neither is set.
func (c *call) condition() (bucket.Condition, error) {
	match := c.r.Header.Get("If-Match")
	none := c.r.Header.Get("If-None-Match")
	switch {
	case match == "" && none == "":
		return nil, nil
	case none != "" && none != "*":
		return nil, notImplemented("If-None-Match with an ETag on a write")
	}
	return func(old *bucket.Object) error {
		switch {
		case none != "" && old != nil:
			return bucket.ErrPrecondition
		case match != "" && old == nil:
			return bucket.ErrNotFound
		case match != "" && !matches(match, old.GetEtag()):
			return bucket.ErrPrecondition
		}
		return nil
	}, nil
}

// copyCondition evaluates the conditions on a copy source, where "not modified" is a
// failed precondition.
func copyCondition(h http.Header, o *bucket.Object) error {
	err := conditions(h, "X-Amz-Copy-Source-", o)
	if errors.Is(err, errNotModified) {
		return bucket.ErrPrecondition
	}
	return err
}
