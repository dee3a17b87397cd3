package postgres

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"testing"
)

// framed returns the start of a message with a change, whose last extra bytes are still to come.
func framed(change string, extra int) []byte {
	head := binary.BigEndian.AppendUint32([]byte{'d'}, uint32(4+25+len(change)+extra))
	return append(append(append(head, 'w'), make([]byte, 24)...), change...)
}

// endless yields whatever is in the buffer.
type endless struct{}

func (endless) Read(b []byte) (int, error) { return len(b), nil }

func TestDecoderKeepsTheRestOfAHugeRow(t *testing.T) {
	t.Parallel()
	const size, rest = 0x30000000, "t\x00\x00\x00\x017"
	start := framed("I\x00\x00\x00\x01N\x00\x02t\x30\x00\x00\x00", size+len(rest))
	d := decoder{in: bufio.NewReader(io.MultiReader(bytes.NewReader(start), io.LimitReader(endless{}, size), bytes.NewBufferString(rest)))}
	if m := d.next(); d.err != nil || m.after[0].data != nil || string(m.after[1].data) != "7" {
		t.Errorf("got %v, %v", m, d.err)
	}
}

func TestOnlyIntegersThatJavaScriptWouldRoundAreStrings(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{"-9007199254740991": "-9007199254740991", "-9007199254740992": `"-9007199254740992"`, "9007199254740992": `"9007199254740992"`} {
		if got := string(value(20, []byte(in))); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func FuzzDecoder(f *testing.F) {
	for _, change := range []string{"U\x00\x00\x00\x01O\x00\x01nN\x00\x01t\xff\xff\xff\xff", "T\xff\xff\xff\xff\x00", "R\x00\x00\x00\x01a\x00b\x00f\xff\xff", "B"} {
		f.Add(framed(change, 0))
		f.Add(framed(change, 1<<31))
	}
	f.Add([]byte("E\x00\x00\x00\x00"))
	f.Fuzz(func(_ *testing.T, data []byte) {
		for d := (decoder{in: bufio.NewReader(bytes.NewReader(data))}); d.err == nil; {
			d.next()
		}
	})
}
