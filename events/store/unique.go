package store

import (
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// A unique key is stored as a replace key, so only the first live message that has it may be delivered. A queue
// has a second one in two cases: the first has a mark and is stopping, or a dead letter with the key was redriven.

// uniqueKey returns the replace key that stands for an Append.unique, or "" if that is empty.
func uniqueKey(key string) string {
	if key == "" {
		return ""
	}
	return "\x00unique\x00" + key
}

// replaceKeys returns those of a message. It has two if it is unique, and has been superseded.
func replaceKeys(h *storepb.Header) (keys []string) {
	for _, key := range [...]string{h.GetReplaceKey(), h.GetUniqueKey()} {
		if key != "" {
			keys = append(keys, key)
		}
	}
	return keys
}

// findUnique returns the receipt of the message that holds a unique key, or nil.
func (v *view) findUnique(list *storepb.MessageList, key string) *eventspb.Receipt {
	if key == "" {
		return nil
	}
	for _, seq := range v.withReplaceKey(list, uniqueKey(key)) {
		if h, _ := v.message(list.GetId(), seq); h.GetMark() == nil {
			return &eventspb.Receipt{Seq: seq, Id: h.GetId(), Duplicate: true}
		}
	}
	return nil
}
