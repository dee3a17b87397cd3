package store

import "encoding/binary"

// bucket identifies a top-level bbolt bucket. Numbers in keys are big-endian so that
// they sort numerically. Strings in the middle of a key are length-prefixed.
type bucket int

const (
	meta        bucket = iota // "state" → State, "sum" → sum of the seals
	queues                    // queue name → Queue
	streams                   // stream name → Stream
	keyspaces                 // keyspace name → Keyspace
	owners                    // list or keyspace → Owner
	messages                  // list, seq → Header, Message
	records                   // stream, position → Header, Message
	refCounts                 // stream, position → RefCount, for records that queues reference
	ids                       // message ID, list, seq → empty
	order                     // list, message key, seq → empty, for messages with a key, and with the empty key for barriers
	due                       // time, list, seq → empty, for delayed messages
	cursors                   // stream name, queue name → position
	items                     // keyspace, key → Item
	dedups                    // queue, stream, txnOwner or tombstoneOwner, dedup key → DedupEntry
	expiry                    // time, kind, key in items, dedups or groups → empty
	blobs                     // digest → reference count, and that of the transient ones if any
	garbage                   // list, stream or keyspace → Garbage
	timers                    // date, key in items → queue name
	lines                     // list, group, priority, seq → empty; see Line
	groups                    // group → Group
	groupNames                // scope, name → group
	groupItems                // group, key in items → empty
	replaceable               // list, replace key, seq → empty, and with the empty key for the messages with a Mark
	holds                     // group, ticket → list, seq, for the messages with a Hold
	bucketCount
)

// bucketNames are part of the file format and must not change.
var bucketNames = [bucketCount]string{
	"meta", "queues", "streams", "keyspaces", "owners", "messages", "records", "refcounts", "ids", "order", "due",
	"cursors", "items", "dedups", "expiry", "blobs", "garbage", "timers", "lines", "groups", "groupnames", "groupitems", "replaceable",
	"holds",
}

// fill returns the part of a page that stays in it when it splits. See events/store/DESIGN.md
// for the measurements.
func (b bucket) fill() float64 {
	switch b {
	case messages, records, refCounts: // their keys ascend, so nothing follows into that page
		return 0.95
	default:
		return 0.7
	}
}

// number appends numbers to a key.
func number(key []byte, ns ...uint64) []byte {
	for _, n := range ns {
		key = binary.BigEndian.AppendUint64(key, n)
	}
	return key
}

// text appends a length-prefixed string to a key.
func text(key []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint16(key, uint16(len(s))), s...)
}

// cutNumber removes a leading number from key. A short key yields 0, which is never a
// valid ID.
func cutNumber(key []byte) (uint64, []byte) {
	if len(key) < 8 {
		return 0, nil
	}
	return binary.BigEndian.Uint64(key), key[8:]
}

// cutText is the inverse of text.
func cutText(key []byte) (string, []byte) {
	if len(key) < 2 || len(key)-2 < int(binary.BigEndian.Uint16(key)) {
		return "", nil
	}
	n := int(binary.BigEndian.Uint16(key)) + 2
	return string(key[2:n]), key[n:]
}

// seqKey returns the key of a message in a list or a record in a stream.
func seqKey(id, seq uint64) []byte { return number(make([]byte, 0, 16), id, seq) }

func idKey(id string, list, seq uint64) []byte {
	return number(text(make([]byte, 0, len(id)+18), id), list, seq)
}

func orderKey(list uint64, key string, seq uint64) []byte {
	return number(text(number(make([]byte, 0, len(key)+18), list), key), seq)
}

func dueKey(ms int64, list, seq uint64) []byte {
	return number(make([]byte, 0, 24), uint64(max(ms, 0)), list, seq)
}

// scopedKey returns the key of an item in a keyspace, or of a dedup entry in a queue or
// stream.
func scopedKey(id uint64, key string) []byte {
	return append(number(make([]byte, 0, len(key)+8), id), key...)
}

// The kinds of entries in the expiry bucket.
const (
	expiresItem  byte = 'i'
	expiresDedup byte = 'k'
	expiresGroup byte = 'g'
)

func expiryKey(ms int64, kind byte, key []byte) []byte {
	return append(append(number(make([]byte, 0, len(key)+9), uint64(max(ms, 0))), kind), key...)
}
