package plugintest

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// Platform is an in-memory fake of event sources, tables and buckets. Its Host method
// is a plugins.HostHandler. The zero value is ready to use and is safe for concurrent
// use.
type Platform struct {
	// PageSize is the number of items per page of a listing; 0 means 100.
	PageSize int

	mu       sync.Mutex
	sent     []Sent
	items    map[string]stored // by "table/NAME/KEY" or "bucket/NAME/KEY"
	revision uint64
}

// Sent is an event that a function sent, or a call that it submitted.
type Sent struct {
	// Target is "KIND/NAME", or the name of a function.
	Target      string
	ContentType string
	Body        []byte
	// Attributes includes the operation's options.
	Attributes map[string]string
}

type stored struct {
	value       []byte
	contentType string
	metadata    frame.Attributes
	revision    uint64
	modified    time.Time
}

// Sent returns the events and calls recorded so far.
func (p *Platform) Sent() []Sent {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.sent)
}

// Put stores an item; key begins with "table/NAME/" or "bucket/NAME/".
func (p *Platform) Put(key string, value []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.putLocked(key, stored{value: value})
}

// Get returns the value of an item, or nil.
func (p *Platform) Get(key string) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.items[key].value
}

func (p *Platform) putLocked(key string, s stored) uint64 {
	if p.items == nil {
		p.items = map[string]stored{}
	}
	p.revision++
	s.revision = p.revision
	s.modified = time.Now()
	p.items[key] = s
	return s.revision
}

// Host serves one host call.
func (p *Platform) Host(_ context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	reply := &plugins.HostReply{}
	addAttribute := func(name string, value uint64) {
		reply.Attributes = append(reply.Attributes, frame.Attribute{Name: name, Value: strconv.FormatUint(value, 10)})
	}
	item, exists := p.items[call.Target]
	if want := call.Attributes.Get(frame.OptionRevision); want != "" && want != strconv.FormatUint(item.revision, 10) {
		return nil, platformError(frame.ErrorConflict, call.Target+" has a different revision")
	}
	switch call.Op {
	case frame.OpSend, frame.OpSubmit:
		attributes := map[string]string{}
		for _, a := range call.Attributes {
			attributes[a.Name] = a.Value
		}
		p.sent = append(p.sent, Sent{call.Target, call.ContentType, slices.Clone(call.Body), attributes})
		addAttribute(frame.OptionID, uint64(len(p.sent)))
	case frame.OpGet:
		if !exists {
			return nil, platformError(frame.ErrorNotFound, call.Target)
		}
		reply.Body = item.value
		reply.ContentType = item.contentType
		reply.Attributes = slices.Clone(item.metadata)
		addAttribute(frame.OptionRevision, item.revision)
		addAttribute(frame.OptionModified, uint64(item.modified.UnixMilli()))
		addAttribute(frame.OptionSize, uint64(len(item.value)))
	case frame.OpPut:
		item = stored{value: slices.Clone(call.Body), contentType: call.ContentType}
		for _, a := range call.Attributes {
			if !strings.HasPrefix(a.Name, frame.OptionPrefix) {
				item.metadata = append(item.metadata, a)
			}
		}
		addAttribute(frame.OptionRevision, p.putLocked(call.Target, item))
	case frame.OpDelete:
		delete(p.items, call.Target)
	case frame.OpList:
		return p.listLocked(call)
	default:
		return nil, platformError(frame.ErrorUnknownOperation, call.Op)
	}
	return reply, nil
}

func (p *Platform) listLocked(call *plugins.HostCall) (*plugins.HostReply, error) {
	parts := strings.SplitAfterN(call.Target, "/", 3)
	if len(parts) != 3 {
		return nil, platformError(frame.ErrorInvalid, call.Target)
	}
	store := parts[0] + parts[1]
	size := p.PageSize
	if size == 0 {
		size = 100
	}
	page := frame.ItemPage{Items: []frame.PageItem{}}
	for _, name := range slices.Sorted(maps.Keys(p.items)) {
		key, ok := strings.CutPrefix(name, store)
		if !ok || !strings.HasPrefix(key, parts[2]) || key <= call.Attributes.Get(frame.OptionAfter) {
			continue
		}
		if len(page.Items) == size {
			page.Next = page.Items[size-1].Key
			break
		}
		item := p.items[name]
		entry := frame.PageItem{Key: key, Revision: item.revision, Modified: item.modified.UnixMilli(), Size: int64(len(item.value))}
		if parts[0] == "table/" {
			entry.Value = item.value
		}
		page.Items = append(page.Items, entry)
	}
	body, err := json.Marshal(page)
	return &plugins.HostReply{Body: body}, err
}

func platformError(kind, message string) error {
	return &frame.Failure{Kind: frame.KindPlatform, Type: kind, Message: message}
}
