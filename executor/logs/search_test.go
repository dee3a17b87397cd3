package logs

import (
	"fmt"
	"os/exec"
	"testing"
	"time"
)

func TestWindowLimitsTheSearchToTheEndOfTheLog(t *testing.T) {
	t.Parallel()
	s := testStore(t, func(c *Config) { c.Bytes = 1 << 20 })
	log := s.function("default", "hello")
	for n := range 100 { // several segments, so that some windows span two
		log.append([]Line{{Time: time.Now(), Version: 1, Message: fmt.Sprintf("%01000d", n)}})
		got := query(t, s, Query{App: "default", Function: "hello", Tail: 10, Window: 4000})
		if len(got) != min(n+1, 3) {
			t.Fatalf("found %d of %d lines", len(got), n+1)
		}
	}
}

// BenchmarkSearchGibibyte compares a search for one request with grep's, on the same files in the page cache.
func BenchmarkSearchGibibyte(b *testing.B) {
	const batches, batch = 4200, 1000 // of about 256 bytes each
	s := testStore(b, func(c *Config) { c.Bytes = 2 << 30 })
	log := s.function("default", "hello")
	idOf := func(n int) string { return fmt.Sprintf("01JD3Y3K9V6T5R0Z%010d", n) }
	for i := range batches {
		lines := make([]Line, batch)
		for j := range lines {
			n := i*batch + j
			lines[j] = Line{Time: time.Now(), Version: 1, RequestID: idOf(n), Message: fmt.Sprintf("GET /orders/%d took %d ms %0120d", n, n%97, n)}
		}
		log.append(lines)
	}
	wanted := idOf(batches * batch / 2)
	b.Run("grep", func(b *testing.B) {
		for b.Loop() {
			if out, err := exec.Command("grep", "-rF", wanted, log.dir).Output(); err != nil || len(out) == 0 {
				b.Fatal(err)
			}
		}
	})
	for name, q := range map[string]Query{"request": {RequestID: wanted}, "text": {Text: "/Orders/2100000 "}, "tail": {Tail: 1}} {
		b.Run(name, func(b *testing.B) {
			q.App, q.Function = "default", "hello"
			b.ReportAllocs()
			for b.Loop() {
				if got := query(b, s, q); len(got) != 1 {
					b.Fatalf("found %d lines", len(got))
				}
			}
		})
	}
}
