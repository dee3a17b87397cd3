package setting

import (
	"errors"
	"fmt"
	"testing"
)

func TestTextIsParsedAndChecked(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		setting    Setting
		text, want string
	}{
		{Setting{Value: new(Millis)}, "1d12h", "36h"},
		{Setting{Value: new(Millis)}, "30", "30 has no unit: write 30s for seconds, or use ms, m, h or d"},
		{Setting{Value: new(Millis), Max: Minute}, "61s", "must be at most 1m, not 1m1s"},
		{Setting{Value: new(Bytes)}, "2048k", "2MiB"},
		{Setting{Value: new(Bytes)}, "99999999999G", `"99999999999G" is not a size such as 256MiB`},
		{Setting{Value: new(*uint32), Min: 1}, "0", "must be at least 1, not 0"},
		{Setting{Value: new([]string), Choices: []string{"read", "write"}}, "read,wirte", `unknown value "wirte", did you mean "write"?`},
		{Setting{Value: new(map[string]string)}, "A=b=c", "map[A:b=c]"},
		{Setting{Value: new(map[string]string)}, "a secret", "must be NAME=VALUE"},
		{Setting{Value: new(JSON)}, "[1, 2]", "[1,2]"},
	} {
		err := errors.Join(c.setting.Set(c.text), c.setting.Check())
		got := c.setting.Get()
		if err != nil {
			got = err
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%s: got %v, want %s", c.text, got, c.want)
		}
	}
}

func TestValuesTravelBetweenStructsAndGetDefaults(t *testing.T) {
	t.Parallel()
	type spec struct {
		Backoff int64 `json:"min_backoff_ms,omitempty"`
		Memory  int64 `json:"memory_bytes"`
	}
	list := List{
		{Name: "minBackoff", Value: new(Millis), Default: "1s", Max: Minute},
		{Name: "memory", Value: new(Bytes), Default: "1KiB", Min: 2},
	}
	var got spec
	err := list.Read(StructOf(&spec{Backoff: 5}))
	list.SetDefaults()
	if list.CopyTo(&got); err != nil || got != (spec{5, 1024}) {
		t.Errorf("got %+v, %v", got, err)
	}
	const want = "min_backoff_ms: must be at most 1m, not 1h\nmemory_bytes: must be at least 2, not 1"
	if err := list.Read(StructOf(&spec{Hour, 1})); fmt.Sprint(err) != want {
		t.Errorf("got %v", err)
	}
}

func TestParseBytesAcceptsWhatCoveyPrints(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]Bytes{"1.5GiB": 3 << 29, "1.5 GiB": 3 << 29, "2TiB": 2 << 40, "512Mi": 512 << 20, "5 B": 5, "0.1k": 103} {
		if got, err := ParseBytes(text); got != want || err != nil {
			t.Errorf("ParseBytes(%q) = %d, %v; want %d", text, got, err, want)
		}
	}
	for size := Bytes(1); size < 1<<52; size = size*3 + 1 {
		if got, err := ParseBytes(size.String()); got != size || err != nil {
			t.Errorf("ParseBytes(%q) = %d, %v", size, got, err)
		}
		printed := Rounded(uint64(size))
		if got, err := ParseBytes(printed); Rounded(uint64(got)) != printed || err != nil {
			t.Errorf("ParseBytes(%q) = %d, %v", printed, got, err)
		}
	}
}
