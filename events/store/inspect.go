package store

import (
	"github.com/covey-dev/covey/events/eventspb"
)

// maxDueScan limits how many due messages Inspect counts.
const maxDueScan = 10_000

// Inspect describes the queues and streams whose names start with prefix. It reports
// leased messages as ready, which the leader corrects. It scans only the delayed
// messages that have become due; any beyond the first 10,000 are reported as still
// delayed.
func (m *Store) Inspect(prefix string, nowMs int64) (*eventspb.InspectResponse, error) {
	res := &eventspb.InspectResponse{}
	err := m.read(func(v *view) {
		nowDue, seen := make(map[uint64]uint64), 0
		v.each(due, nil, nil, func(key, _ []byte) bool {
			p := duePoint(key)
			if seen++; p.Ms > nowMs || seen > maxDueScan {
				return false
			}
			nowDue[p.messageList]++
			return true
		})
		v.each(queues, []byte(prefix), nil, func(key, _ []byte) bool {
			q := v.queue(string(key))
			w := q.GetWaiting()
			info := &eventspb.QueueInfo{
				Queue: string(key), Delayed: w.GetTimed() - nowDue[w.GetId()],
				Dead: q.GetDead().GetCount(), Bytes: w.GetBytes() + q.GetDead().GetBytes(), Newest: q.GetLast(),
			}
			info.Ready = w.GetCount() - info.GetDelayed()
			v.each(messages, number(nil, w.GetId()), nil, func(_, value []byte) bool {
				h, _ := v.unpack(messages, value)
				info.OldestUnixMs = h.GetAcceptedUnixMs()
				return false
			})
			res.Queues = append(res.Queues, info)
			return true
		})
		v.each(streams, []byte(prefix), nil, func(key, _ []byte) bool {
			res.Streams = append(res.Streams, v.inspectStream(string(key)))
			return true
		})
	})
	return res, err
}

func (v *view) inspectStream(name string) *eventspb.StreamInfo {
	s := v.stream(name)
	info := &eventspb.StreamInfo{Stream: name, Bytes: s.GetBytes(), Newest: s.GetLast()}
	if s.GetFirst() <= s.GetLast() {
		info.First, info.Last = s.GetFirst(), s.GetLast()
	}
	v.each(cursors, text(nil, name), nil, func(key, value []byte) bool {
		_, queue := cutText(key)
		info.Cursors = append(info.Cursors, &eventspb.Cursor{Queue: string(queue), Position: v.position(value)})
		return true
	})
	return info
}
