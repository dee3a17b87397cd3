package logs

import "testing"

func TestLogQueryFiltersByLevelAndText(t *testing.T) {
	lines := []Line{
		{Level: "DEBUG", Message: "a"}, {Message: "b Timeout"}, {Level: "warning", Message: "c", Fields: []byte(`{"cause":"timeout"}`)}, {Level: "fatal", Message: "d"},
	}
	for q, want := range map[Query]string{{}: "abcd", {Level: "info"}: "bcd", {Level: "error"}: "d", {Text: "TIMEOUT"}: "bc", {Level: "warn", Text: "timeout"}: "c"} {
		got := ""
		for _, l := range lines {
			if q.Match(&l) {
				got += l.Message[:1]
			}
		}
		if got != want {
			t.Errorf("%+v: got %s, want %s", q, got, want)
		}
	}
}
