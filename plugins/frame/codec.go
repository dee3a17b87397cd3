package frame

import (
	"encoding/binary"
	"fmt"
	"time"
)

// Appender encodes a message head. It must not keep b.
type Appender interface {
	AppendTo(b []byte) []byte
}

// AppendUint appends v in the form that [Decoder.Uint] reads.
func AppendUint(b []byte, v uint64) []byte { return binary.AppendUvarint(b, v) }

// AppendString appends a length-prefixed string.
func AppendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// AppendDuration appends d in microseconds. It rounds up, because zero means none. A
// negative duration is encoded as zero.
func AppendDuration(b []byte, d time.Duration) []byte {
	if d <= 0 {
		return append(b, 0)
	}
	return binary.AppendUvarint(b, uint64((d+time.Microsecond-1)/time.Microsecond))
}

// Decoder reads a message's fields in order. New fields are only ever appended, so
// missing fields read as zero and unknown ones are left unread. After a malformed
// field, all reads return zero values, so the caller needs to check [Decoder.Err] only
// once.
type Decoder struct {
	rest string
	err  error
}

// NewDecoder returns a Decoder over a copy of head. The strings that it returns share
// that copy, so they stay valid after the frame's buffer is reused.
func NewDecoder(head []byte) Decoder { return Decoder{rest: string(head)} }

// Err returns the first error, which wraps [ErrProtocol].
func (d *Decoder) Err() error { return d.err }

// Uint reads an unsigned number.
func (d *Decoder) Uint() uint64 {
	var v uint64
	for i := 0; i < len(d.rest); i++ {
		c := d.rest[i]
		if i == 9 && c > 1 {
			return d.fail("number overflows")
		}
		v |= uint64(c&0x7f) << (7 * i)
		if c < 0x80 {
			d.rest = d.rest[i+1:]
			return v
		}
	}
	if len(d.rest) > 0 {
		return d.fail("number is truncated")
	}
	return 0
}

// String reads a string.
func (d *Decoder) String() string {
	n := d.Uint()
	if n > uint64(len(d.rest)) {
		d.fail("string is truncated")
		return ""
	}
	s := d.rest[:n]
	d.rest = d.rest[n:]
	return s
}

// Duration reads a value written by [AppendDuration].
func (d *Decoder) Duration() time.Duration {
	const maxMicros = uint64(1<<63-1) / uint64(time.Microsecond)
	v := d.Uint()
	if v > maxMicros {
		d.fail("duration overflows")
		return 0
	}
	return time.Duration(v) * time.Microsecond
}

func (d *Decoder) fail(why string) uint64 {
	if d.err == nil {
		d.err = fmt.Errorf("%w: %s", ErrProtocol, why)
	}
	d.rest = ""
	return 0
}

// Attribute is a name-value pair that accompanies a body.
type Attribute struct{ Name, Value string }

// Attributes is an ordered list of pairs. Names are case-sensitive.
type Attributes []Attribute

// Get returns the first value for name, or "".
func (a Attributes) Get(name string) string {
	for i := range a {
		if a[i].Name == name {
			return a[i].Value
		}
	}
	return ""
}

// AppendAttributes appends the number of pairs, then the pairs.
func AppendAttributes(b []byte, a Attributes) []byte {
	b = AppendUint(b, uint64(len(a)))
	for i := range a {
		b = AppendString(AppendString(b, a[i].Name), a[i].Value)
	}
	return b
}

// Attributes reads a list written by [AppendAttributes].
func (d *Decoder) Attributes() Attributes {
	n := d.Uint()
	if n == 0 {
		return nil
	}
	// Each pair takes at least two bytes. Checking that bounds the allocation.
	if n > uint64(len(d.rest)/2) {
		d.fail("attributes are truncated")
		return nil
	}
	a := make(Attributes, 0, n)
	for range n {
		a = append(a, Attribute{Name: d.String(), Value: d.String()})
	}
	return a
}
