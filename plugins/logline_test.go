package plugins

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestParseLogLine(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	stamp := time.Date(2020, 1, 1, 0, 0, 0, 250_000_000, time.UTC)
	cases := []struct {
		name, line string
		want       LogLine
	}{
		{"plain", "hello\r\n", LogLine{Time: now, Message: "hello"}},
		{"hclog text", "2020-01-01T00:00:00.250Z [WARN]  low: left=3", LogLine{Time: now, Level: "warn", Message: "low: left=3"}},
		{"standard log", "2020/01/01 00:00:00 [ERROR] none", LogLine{Time: now, Level: "error", Message: "none"}},
		{"level in the middle", "3 [ERROR] lines", LogLine{Time: now, Message: "3 [ERROR] lines"}},
		{"empty", "", LogLine{Time: now}},
		{"broken JSON", `{"@message":`, LogLine{Time: now, Message: `{"@message":`}},
		{"other JSON", `{"msg":"x"}`, LogLine{Time: now, Message: `{"msg":"x"}`}},
		{
			"hclog", `{"@level":"warn","@message":"low on seed","@timestamp":"2020-01-01T00:00:00.250000Z","request_id":"01J","left":3}`,
			LogLine{Time: stamp, Level: "warn", Message: "low on seed", RequestID: "01J", Fields: []byte(`{"left":3}`)},
		},
		{
			"wrong types", `{"@level":7,"@message":"m","@timestamp":"yesterday","request_id":null}`,
			LogLine{Time: now, Message: "m", Fields: []byte(`{"@level":7}`)},
		},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if diff := cmp.Diff(c.want, ParseLogLine([]byte(c.line), now)); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

func FuzzParseLogLine(f *testing.F) {
	f.Add([]byte(`{"@message":"m","request_id":"r","x":[1]}`))
	f.Fuzz(func(t *testing.T, line []byte) {
		if l := ParseLogLine(line, time.Unix(0, 0)); l.Time.IsZero() && l.Level == "" {
			t.Errorf("%q lost its time", line)
		}
	})
}

func TestLevelsOfTheUsualLoggers(t *testing.T) {
	t.Parallel()
	for want, lines := range map[string][]string{
		"error": {
			`{"time":"2026-01-01T00:00:00Z","level":"ERROR","msg":"slog"}`, `{"level":50,"msg":"pino"}`, `{"level":"error","message":"winston"}`,
			`{"level":"dpanic","ts":1.5,"msg":"zap"}`, `{"event":"structlog","level":"critical"}`, `{"severity":"ALERT","message":"google"}`,
			`{"message":"monolog","level":400,"level_name":"ERROR"}`, `{"@l":"Fatal","@mt":"serilog"}`, `{"level":"error","error":"zerolog"}`,
			`time=2026-01-01T00:00:00Z level=ERROR msg=slog`, `time="2026-01-01T00:00:00Z" level=error msg=logrus`, "2026/01/01 18:00:00 ERROR slog",
			"ERROR:root:python", "ERROR:    uvicorn", "[2026-01-01 18:00:00,123] ERROR in app: Flask", "2026-01-01 18:00:00,123 - shop - ERROR - python",
			"[2026-01-01 18:00:00 +0000] [7] [CRITICAL] gunicorn", "2026/01/01 18:00:00 [error] 7#7: nginx", "fail: Microsoft.AspNetCore[1]",
			"2026-01-01T18:00:00.000Z ERROR 1 --- [main] Spring", "E, [2026-01-01T18:00:00.1 #7] ERROR -- : Rails", "ERRO[0000] logrus",
			"[2026-01-01 18:00:00] production.ERROR: Laravel", "\x1b[90m6:00PM\x1b[0m \x1b[31mERR\x1b[0m zerolog", "error: winston",
			"2026-01-01 18:00:00 [error    ] structlog", "2026-01-01T18:00:00.000Z\terror\tzap", "time=2026-01-01T00:00:00Z level=ERROR+4 msg=slog",
			`{"time":"2026-01-01T00:00:00Z","pid":7,"level":50,"stack":"cut he`,
		},
		"warn": {`{"level":40,"msg":"pino"}`, "WARNING:root:python", "2026-01-01 18:00:00.123 | WARNING  | loguru"},
		"info": {"INFO: no ERROR here", `{"level":"info","msg":"error"}`},
		"": {
			"an error is only mentioned", `{"level":3,"player":"ann"}`, `{"level":"gold"}`, "18:00:00 no error so far",
			`203.0.113.9 - - [01/Jan/2026:18:00:00 +0000] "GET /x ERROR HTTP/1.1" 200`, "18:00:00 TRACE /path 405",
			"18:00:00 set level=debug for ann", `{"msg":"cut \"level\":\"error\" he`,
		},
	} {
		for _, line := range lines {
			if got := ParseLogLine([]byte(line), time.Time{}); got.Level != want || got.Message == "" {
				t.Errorf("%q: got %+v, want the level %q", line, got, want)
			}
		}
	}
}
