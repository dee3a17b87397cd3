package store

import (
	"strings"

	"github.com/covey-dev/covey/events"
)

// Sizes returns the bytes that an app stores, including blobs, by the name of the queue,
// stream or keyspace. An app that ends in a star stands for all whose names start that way.
func (st *Store) Sizes(app string) (map[string]uint64, error) {
	sizes := map[string]uint64{}
	err := st.read(func(v *view) {
		for _, name := range v.namesOf(queues, app) {
			q := v.queue(name)
			sizes[name] += q.GetWaiting().GetBytes() + q.GetDead().GetBytes() + (q.GetWaiting().GetCount()+q.GetDead().GetCount())*events.EntryOverhead
		}
		for _, name := range v.namesOf(streams, app) {
			s := v.stream(name)
			sizes[name] += s.GetBytes() + (s.GetLast()+1-s.GetFirst()-s.GetSkipped())*events.EntryOverhead
		}
		for _, name := range v.namesOf(keyspaces, app) {
			k := v.keyspace(name)
			sizes[name] += k.GetBytes() + k.GetCount()*events.EntryOverhead
		}
	})
	return sizes, err
}

// namesOf returns an app's names in a bucket of descriptors. It skips from kind to kind.
func (v *view) namesOf(b bucket, app string) (names []string) {
	for from := ""; ; {
		kind := ""
		v.each(b, nil, []byte(from), func(key, _ []byte) bool {
			kind, _, _ = strings.Cut(string(key), "/")
			return false
		})
		if kind == "" {
			return names
		}
		v.each(b, []byte(strings.TrimSuffix(events.Name(events.Kind(kind), app, ""), "*/")), nil, func(key, _ []byte) bool {
			names = append(names, string(key))
			return true
		})
		from = kind + "/\xff"
	}
}

// Length returns the number of a queue's messages, including its dead letters.
func (st *Store) Length(queue string) (n uint64, err error) {
	err = st.read(func(v *view) {
		q := v.queue(queue)
		n = q.GetWaiting().GetCount() + q.GetDead().GetCount()
	})
	return n, err
}
