package typed

import (
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"strconv"

	"github.com/covey-dev/covey/events/table/attribute"
)

// The stored keys, as the package comment lays them out.
const (
	itemPrefix  = "i"
	layoutKey   = "layout"
	progressKey = "progress"
	// afterAll sorts after whatever follows a sort key in a stored key. Something always does, so
	// the sort key alone and with afterAll enclose all keys that have it.
	afterAll = "\U0010FFFF"
)

// hashBytes is how much of a SHA-256 a stored key keeps. 160 bits leave no chance of a collision.
const hashBytes = 20

// maxKeyBytes returns DynamoDB's limit for the partition key at position 0, or for the sort key.
func maxKeyBytes(position int) int { return 2048 >> position }

func entryPrefix(indexID uint64) string { return "e" + strconv.FormatUint(indexID, 10) + "." }

func ownerKey(indexID uint64) string { return "x" + strconv.FormatUint(indexID, 10) }

// hash returns 32 characters. Their alphabet keeps the order of the bytes, which segments rely on.
func hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return base32.HexEncoding.EncodeToString(sum[:hashBytes])
}

func partitionHash(v attribute.Value) string { return hash(attribute.SortKey(v)) }

// segmentStart returns the text that sorts before the hashes of a segment, and after those of earlier ones.
func segmentStart(segment, segments int) string {
	const bits = 40
	first := uint64(segment) << bits / uint64(segments)
	return base32.HexEncoding.EncodeToString(binary.BigEndian.AppendUint64(nil, first)[8-bits/8:])
}

// encode returns the part of a stored key that stands for an item's key, which must fit.
func (k Key) encode(item attribute.Item) string {
	text := partitionHash(item[k[0].Name])
	if len(k) == 2 {
		text += attribute.SortKey(item[k[1].Name])
	}
	return text
}

// itemKey returns the stored key of an item, if k is its table's key.
func (k Key) itemKey(item attribute.Item) string { return itemPrefix + k.encode(item) + "." }

// fits reports whether an item has valid values for all of the key's attributes.
func (k Key) fits(item attribute.Item) bool {
	for position, a := range k {
		v := item[a.Name]
		if v == nil || v.Type() != a.Type {
			return false
		}
		if v.Size() == 0 || v.Size() > maxKeyBytes(position) {
			return false
		}
	}
	return true
}

// checkKey returns an error unless key has exactly the key's attributes, with valid values.
func (k Key) checkKey(key attribute.Item) error {
	for position, a := range k {
		v := key[a.Name]
		if len(key) != len(k) || v == nil || v.Type() != a.Type {
			return attribute.Errorf("The provided key element does not match the schema")
		}
		if err := checkKeySize(a, position, v); err != nil {
			return err
		}
	}
	return nil
}

// checkItem returns an error unless an item has a valid key.
func (k Key) checkItem(item attribute.Item) error {
	for position, a := range k {
		v := item[a.Name]
		if v == nil {
			return invalid("Missing the key %s in the item", a.Name)
		}
		if v.Type() != a.Type {
			return invalid("Type mismatch for key %s expected: %s actual: %s", a.Name, a.Type, v.Type())
		}
		if err := checkKeySize(a, position, v); err != nil {
			return err
		}
	}
	return nil
}

func checkKeySize(a KeyAttribute, position int, v attribute.Value) error {
	switch size := v.Size(); {
	case size == 0:
		return attribute.Errorf("One or more parameter values are not valid. The AttributeValue for a key attribute cannot contain an empty %s value. Key: %s",
			typeNames()[a.Type], a.Name)
	case size <= maxKeyBytes(position):
		return nil
	case position == 0:
		return invalid("Size of hashkey has exceeded the maximum size limit of %d bytes", maxKeyBytes(position))
	}
	return invalid("Aggregated size of all range keys has exceeded the size limit of %d bytes", maxKeyBytes(position))
}

// invalid returns an error with the beginning that DynamoDB gives most of them.
func invalid(format string, args ...any) error {
	return attribute.Errorf("One or more parameter values were invalid: "+format, args...)
}
