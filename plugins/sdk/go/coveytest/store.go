package coveytest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/plugins/frame"
)

// A node's limits. The sizes are in bytes.
const (
	maxKey   = 1024
	maxValue = 64 << 10
	maxList  = 1000
)

// store is a table or a bucket.
type store struct {
	bucket bool
	// key is set for a typed table.
	key     []string
	items   map[string]item
	uploads map[string]item // by id
}

type item struct {
	value []byte
	// metadata has an object's attributes and content type.
	metadata          map[string]string
	revision          uint64
	modified, expires time.Time
}

func newStore(kind string) *store {
	return &store{bucket: kind == "bucket", items: map[string]item{}, uploads: map[string]item{}}
}

// serve carries out an operation. serial is a number that no earlier one has had.
func (s *store) serve(r request, key string, serial uint64) (body []byte, reply map[string]string, err error) {
	maps.DeleteFunc(s.items, func(_ string, i item) bool { return !i.expires.IsZero() && !time.Now().Before(i.expires) })
	if s.key != nil {
		if key, r.body, err = s.normalize(r, key); err != nil {
			return nil, nil, err
		}
		serial = 0 // a typed table has no revisions
	}
	if r.op == frame.OpList {
		body, err = s.list(r, key)
		return body, map[string]string{contentType: "application/json"}, err
	}
	badLength := key == "" || len(key) > maxKey && s.key == nil
	if badLength || !utf8.ValidString(key) || strings.ContainsRune(key, 0) {
		return nil, nil, failure(frame.ErrorInvalid, "a key must be 1 to %d bytes of UTF-8", maxKey)
	}
	switch r.op {
	case frame.OpGet:
		return s.get(r, key)
	case frame.OpPut:
		reply, err = s.put(r, key, serial)
	case frame.OpDelete:
		if err = s.checkRevision(r, key); err == nil {
			delete(s.items, key)
		}
	case frame.OpUpload:
		reply, err = s.upload(r, serial)
	case frame.OpAbort:
		delete(s.uploads, r.options[frame.OptionUpload])
	}
	return nil, reply, err
}

func (s *store) get(r request, key string) ([]byte, map[string]string, error) {
	i, found := s.items[key]
	if !found {
		return nil, nil, failure(frame.ErrorNotFound, "there is no item %s", key)
	}
	size := int64(len(i.value))
	reply := map[string]string{frame.OptionSize: fmt.Sprint(size)}
	if s.key != nil {
		reply[contentType] = "application/json"
		return bytes.Clone(i.value), reply, nil
	}
	reply[frame.OptionRevision] = fmt.Sprint(i.revision)
	reply[frame.OptionModified] = fmt.Sprint(i.modified.UnixMilli())
	if !s.bucket {
		return bytes.Clone(i.value), reply, nil
	}
	maps.Copy(reply, i.metadata)
	offset, badOffset := r.number(frame.OptionOffset, 0)
	length, badLength := r.number(frame.OptionLength, size)
	if err := errors.Join(badOffset, badLength); err != nil {
		return nil, nil, err
	}
	rest := i.value[min(offset, size):]
	return bytes.Clone(rest[:min(length, int64(len(rest)))]), reply, nil
}

func (s *store) checkRevision(r request, key string) error {
	want, err := r.number(frame.OptionRevision, -1)
	if err == nil && want >= 0 && uint64(want) != s.items[key].revision {
		return failure(frame.ErrorConflict, "%s is not at revision %d", key, want)
	}
	return err
}

func (s *store) put(r request, key string, revision uint64) (map[string]string, error) {
	if !s.bucket && s.key == nil && len(r.body) > maxValue {
		return nil, failure(frame.ErrorTooLarge, "a value must be at most %d bytes", maxValue)
	}
	ttl, err := r.number(frame.OptionTTL, 0)
	if err != nil {
		return nil, err
	}
	if err := s.checkRevision(r, key); err != nil {
		return nil, err
	}
	i, err := s.withPart(r)
	if err != nil {
		return nil, err
	}
	delete(s.uploads, r.options[frame.OptionUpload])
	i.revision = revision
	i.modified = time.Now()
	if ttl > 0 && !s.bucket {
		i.expires = i.modified.Add(time.Duration(ttl) * time.Millisecond)
	}
	s.items[key] = i
	if s.key != nil {
		return nil, nil
	}
	return map[string]string{frame.OptionRevision: fmt.Sprint(revision)}, nil
}

// withPart returns the request's upload with its body appended, or else a new item with that body.
func (s *store) withPart(r request) (item, error) {
	id := r.options[frame.OptionUpload]
	if id == "" {
		if r.options[contentType] != "" {
			r.attributes[contentType] = r.options[contentType]
		}
		return item{value: r.body, metadata: r.attributes}, nil
	}
	i, found := s.uploads[id]
	if !found {
		return i, failure(frame.ErrorNotFound, "there is no upload %s", id)
	}
	i.value = append(i.value, r.body...)
	return i, nil
}

func (s *store) upload(r request, serial uint64) (map[string]string, error) {
	if !s.bucket {
		return nil, failure(frame.ErrorInvalid, "only a bucket takes a value in parts")
	}
	i, err := s.withPart(r)
	if err != nil {
		return nil, err
	}
	id := r.options[frame.OptionUpload]
	if id == "" {
		id = fmt.Sprint("upload-", serial)
	}
	s.uploads[id] = i
	return map[string]string{frame.OptionUpload: id}, nil
}

func (s *store) list(r request, prefix string) ([]byte, error) {
	limit, err := r.number(frame.OptionMax, maxList)
	if err != nil {
		return nil, err
	}
	page := frame.ItemPage{Items: []frame.PageItem{}}
	for _, key := range slices.Sorted(maps.Keys(s.items)) {
		if !strings.HasPrefix(key, prefix) || key <= r.options[frame.OptionAfter] {
			continue
		}
		if n := len(page.Items); int64(n) == min(max(limit, 1), maxList) {
			page.Next = page.Items[n-1].Key
			break
		}
		i := s.items[key]
		entry := frame.PageItem{Key: key, Revision: i.revision, Size: int64(len(i.value))}
		if s.key == nil {
			entry.Modified = i.modified.UnixMilli()
		}
		if !s.bucket {
			entry.Value = i.value
		}
		page.Items = append(page.Items, entry)
	}
	return json.Marshal(page)
}
