package attribute

import (
	"encoding/hex"
	"strings"
)

// Stored keys contain these characters, so they can never change.
const (
	// terminator sorts before the encoding of any character, byte or digit.
	terminator = "\x01"
	// escape starts the encoding of itself and of the two bytes below it.
	escape = '\x02'

	negativeMark = 'm'
	zeroMark     = 'n'
	positiveMark = 'p'
	// negativeTerminator sorts after every digit, because -1 is greater than -1.5.
	negativeTerminator = '~'
)

// SortKey encodes a string, a number or a binary so that, within one type, the byte order of the
// encodings is the order of the values. It returns "" for any other value.
//
// The encoding is valid UTF-8 without NUL, and takes at most 2*v.Size()+8 bytes. No encoding is a
// prefix of another of the same type, so a suffix never changes the order of different values.
func SortKey(v Value) string {
	switch v := v.(type) {
	case String, Binary:
		return SortKeyPrefix(v) + terminator
	case Number:
		return numberSortKey(v)
	}
	return ""
}

// SortKeyPrefix returns the text that starts the [SortKey] of exactly those values that begin
// with v, which is a string or a binary. It returns "" for any other value.
func SortKeyPrefix(v Value) string {
	switch v := v.(type) {
	case String:
		return escapeLowBytes(string(v))
	case Binary:
		return hex.EncodeToString([]byte(v))
	}
	return ""
}

func escapeLowBytes(text string) string {
	var key strings.Builder
	key.Grow(len(text))
	for _, c := range []byte(text) {
		if c <= escape {
			key.WriteByte(escape)
			c += '0'
		}
		key.WriteByte(c)
	}
	return key.String()
}

// numberSortKey writes the sign, the exponent and the digits. It inverts the last two for a
// negative number, where a greater magnitude sorts first.
func numberSortKey(n Number) string {
	if n.digits == "" {
		return string(zeroMark)
	}
	exponent := byte(n.exponent - minExponent)
	if !n.negative {
		return string(positiveMark) + hex.EncodeToString([]byte{exponent}) + n.digits + terminator
	}
	key := hex.AppendEncode([]byte{negativeMark}, []byte{^exponent})
	for _, digit := range []byte(n.digits) {
		key = append(key, '0'+('9'-digit))
	}
	return string(append(key, negativeTerminator))
}
