package logs

import (
	"fmt"
	"os/exec"
	"slices"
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

func TestASearchFindsTextInAnyScriptAndCase(t *testing.T) {
	t.Parallel()
	s := testStore(t, nil)
	messages := []string{"ОШИБКА сети", "ошибка", "STRAẞE", "straße 7", "5 \u2126", "接続エラー", "a\u2028b", "Ⱥ Émile", "plain"}
	for _, message := range messages {
		s.function("default", "hello").append([]Line{{Time: time.Now(), Message: message, Fields: []byte(`{"k":1,"k":"` + "\xff" + `"}`)}})
	}
	for _, text := range []string{"Ошибка", "ка се", "Straße", "ω", "エラー", "a\u2028b", "ⱥ é", "ÉMILE", "нет"} {
		q := Query{App: "default", Function: "hello", Text: text}
		want := slices.DeleteFunc(slices.Clone(messages), func(m string) bool { return !q.Match(&Line{Message: m}) })
		if got := query(t, s, q); !slices.Equal(got, want) || (len(got) == 0) != (text == "нет") {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestATailHasTheLastMatchesWhereverTheyAre(t *testing.T) {
	t.Parallel()
	s := testStore(t, func(c *Config) { c.Bytes = 64 << 20 })
	var lines []Line
	for n := range 2000 {
		lines = append(lines, Line{Time: time.Now(), Message: fmt.Sprintf("<%d> of %d", n, n/1000), Fields: []byte(`{"message":"inner"}`)})
	}
	s.function("default", "hello").append(lines)
	for text, want := range map[string]string{"": "[<1998> of 1 <1999> of 1]", "of 0": "[<998> of 0 <999> of 0]", "<1999>": "[<1999> of 1]"} {
		if got := fmt.Sprint(query(t, s, Query{App: "default", Function: "hello", Text: text, Tail: 2})); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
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
