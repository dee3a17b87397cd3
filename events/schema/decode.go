package schema

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// Document limits. Numbers are compared exactly, so their memory use grows with the
// digits and the exponent.
const (
	maxDepth    = 64
	maxDigits   = 400
	maxExponent = 400
)

// The memory of decoded values, besides their text. A map's first member allocates room for eight.
const valueMemory, memberMemory, objectMemory = 56, 32, 256

// decode parses JSON, and keeps its numbers as text.
func (r *run) decode(text []byte, limit int) (any, error) {
	if len(text) > limit {
		return nil, fmt.Errorf("is %d bytes; the limit is %d", len(text), limit)
	}
	r.spend(int64(len(text)/8), 0) // a long run waits for its turn before it reserves memory
	r.spend(0, decodedSize(text))
	dec := json.NewDecoder(bytes.NewReader(text))
	dec.UseNumber()
	v, err := r.decodeValue(dec, 0)
	if err != nil {
		return nil, err
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("is not JSON: unexpected data after the first value")
	}
	return v, nil
}

// decodedSize returns the memory that decoding text takes. It allocates nothing, so a document
// that does not fit is refused for free. If text is not JSON, the size covers its valid beginning.
func decodedSize(text []byte) int64 {
	size := int64(len(text)) + valueMemory
	quoted := false
	for i := 0; i < len(text); i++ {
		switch ch := text[i]; {
		case ch == '"':
			quoted = !quoted
		case ch == '\\':
			i++
		case quoted:
		case ch == ',' || ch == '[': // a value follows, unless the array is empty
			size += valueMemory
		case ch == '{':
			size += objectMemory + valueMemory
		case ch == ':':
			size += memberMemory
		}
	}
	return size
}

// within prepends a segment to an error's JSON pointer. Pointers are built only on
// failure, because building one for every value would let an attacker consume unbounded
// memory.
func within(part string, err error) error {
	if e, ok := errors.AsType[*Error](err); ok {
		p := &e.Problems[0]
		p.Pointer = segment(part) + p.Pointer
	}
	return err
}

func notJSON(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("is not JSON: %w", err)
}

func (r *run) decodeValue(dec *json.Decoder, depth int) (any, error) {
	r.spend(6, 0)
	token, err := dec.Token()
	if err != nil {
		return nil, notJSON(err)
	}
	delim, nested := token.(json.Delim)
	switch number, _ := token.(json.Number); {
	case number != "" && !r.bounded(number.String()):
		return nil, refuse("the number has too many digits")
	case !nested:
		return token, nil
	case depth == maxDepth:
		return nil, refuse("is nested deeper than %d levels", maxDepth)
	case delim == '{':
		return r.decodeObject(dec, depth)
	}
	list := []any{}
	for dec.More() {
		v, err := r.decodeValue(dec, depth+1)
		if err != nil {
			return nil, within(strconv.Itoa(len(list)), err)
		}
		list = append(list, v)
	}
	_, err = dec.Token()
	return list, notJSON(err)
}

func (r *run) decodeObject(dec *json.Decoder, depth int) (any, error) {
	object := map[string]any{}
	for dec.More() {
		token, err := dec.Token()
		if err != nil {
			return nil, notJSON(err)
		}
		r.spend(6, 0)
		name, _ := token.(string)
		if _, twice := object[name]; twice {
			return nil, within(name, refuse("appears twice"))
		}
		if object[name], err = r.decodeValue(dec, depth+1); err != nil {
			return nil, within(name, err)
		}
	}
	_, err := dec.Token()
	return object, notJSON(err)
}

func (r *run) bounded(number string) bool {
	digits, exponent, _ := strings.Cut(strings.ToLower(number), "e")
	if exponent == "" {
		exponent = "0"
	}
	n, err := strconv.Atoi(exponent)
	r.widest = max(r.widest, len(digits)+max(n, -n))
	inRange := n >= -maxExponent && n <= maxExponent && len(exponent) <= 8 // leading zeros take time too
	return err == nil && len(digits) <= maxDigits && inRange
}
