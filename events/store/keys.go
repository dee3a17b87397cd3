package store

import "encoding/binary"

// bucket is one of the flat buckets of the file. Numbers in keys are big-endian, so that
// the order of the bytes is the order of the numbers, and texts inside a key are preceded
// by their length.
type bucket int

const (
	meta     bucket = iota // "state" → State
	queues                 // queue name → Queue
	streams                // stream name → Stream
	spaces                 // space name → Space
	owners                 // shelf or space → Owner
	messages               // shelf, seq → Head, Message
	records                // stream, position → Head, Message
	uses                   // stream, position → Uses, for records that queues share
	ids                    // message id, shelf, seq → nothing
	order                  // shelf, message key, seq → nothing, for messages with a key
	due                    // time, shelf, seq → nothing, for messages with a time
	cursors                // stream name, queue name → position
	items                  // space, key → Item
	known                  // queue, stream or nobody, dedup → Known
	expiry                 // time, kind, key in items or known → nothing
	blobs                  // digest → how many contents name it
	litter                 // shelf, stream or space → Litter
	bucketCount
)

// bucketNames are in the file: never change one.
var bucketNames = [bucketCount]string{
	"meta", "queues", "streams", "spaces", "owners", "messages", "records", "uses", "ids", "order", "due",
	"cursors", "items", "known", "expiry", "blobs", "litter",
}

// textMax bounds names, ids, keys and dedups, so that every key fits into the file.
const textMax = 4 << 10

// number appends numbers to a key.
func number(key []byte, ns ...uint64) []byte {
	for _, n := range ns {
		key = binary.BigEndian.AppendUint64(key, n)
	}
	return key
}

// text appends a text that something follows.
func text(key []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint16(key, uint16(len(s))), s...)
}

// cutNumber is the inverse of number for one. A short key yields 0, which is no id.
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

// slot is the key of a message or a record: where it lies, and its place there.
func slot(id, seq uint64) []byte { return number(make([]byte, 0, 16), id, seq) }

func idKey(id string, shelf, seq uint64) []byte {
	return number(text(make([]byte, 0, len(id)+18), id), shelf, seq)
}

func orderKey(shelf uint64, key string, seq uint64) []byte {
	return number(text(number(make([]byte, 0, len(key)+18), shelf), key), seq)
}

func dueKey(ms int64, shelf, seq uint64) []byte {
	return number(make([]byte, 0, 24), uint64(max(ms, 0)), shelf, seq)
}

// under is the key of an item in its space, or of a dedup in its queue or stream.
func under(id uint64, key string) []byte {
	return append(number(make([]byte, 0, len(key)+8), id), key...)
}

// The kinds of what expires.
const (
	expiresItem  byte = 'i'
	expiresKnown byte = 'k'
)

func expiryKey(ms int64, kind byte, key []byte) []byte {
	return append(append(number(make([]byte, 0, len(key)+9), uint64(max(ms, 0))), kind), key...)
}
