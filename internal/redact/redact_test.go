package redact

import "testing"

func TestSecretsAreMaskedAsProgramsPrintThem(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, secret, text, want string }{
		{"plain", "S3cr3tValue99", "unknown url 'a?key=S3cr3tValue99'", "unknown url 'a?key=[secret]'"},
		{"eight bytes", "12345678", "pin 12345678", "pin [secret]"},
		{"seven bytes", "1234567", "pin 1234567", "pin 1234567"},
		{"with a newline at its end", "S3cr3tValue99\n", "S3cr3tValue99.", "[secret]."},
		{"in a query", "a b/c+d=e&f", "?key=a+b%2Fc%2Bd%3De%26f and a%20b%2Fc%2Bd%3De%26f", "?key=[secret] and [secret]"},
		{"quoted", `say "<hi>"\now`, `{"k":"say \"<hi>\"\\now"}`, `{"k":"[secret]"}`},
		{"Python's quote", "abc/def+ghi=jkl", "?key=abc/def%2Bghi%3Djkl", "?key=[secret]"},
		{"encodeURIComponent", "p@ss(w0rd)!", "p%40ss(w0rd)!", "[secret]"},
		{"Python's JSON", "pass-é-😀", `"pass-\u00e9-\ud83d\ude00"`, `"[secret]"`},
		{"Go's JSON", "pass<&>word", `"pass\u003c\u0026\u003eword"`, `"[secret]"`},
		{"one of its lines", "-----BEGIN-----\r\nMIIEvQIBADAN\r\n", "MIIEvQIBADAN", "[secret]"},
		{"a URL", "postgres://shop:hunter2hunter@db/x", "open postgres://shop:hunter2hunter@db/x", "open [secret]"},
		{"a URL's password", "postgres://shop:hunter2%40hunter@db/x", "password=hunter2@hunter host=db", "password=[secret] host=db"},
	} {
		if got := New([]byte(c.secret)).Text(c.text); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
	if got := New([]byte("abcdefgh"), []byte("abcdefgh-longer")).Text("abcdefgh-longer"); got != Mask {
		t.Errorf("a secret that begins with another: got %q", got)
	}
}

func TestMaskedJSONStaysValid(t *testing.T) {
	t.Parallel()
	m := New([]byte("12345678"), []byte("pässword"))
	for value, want := range map[string]string{
		`{"b":1.50,"a":"x"}`:                   `{"b":1.50,"a":"x"}`,
		`{"pin":12345678,"n":1e2}`:             `{"n":1e2,"pin":"[secret]"}`,
		`{"p\u00e4ssword":["p\u00e4ssword!"]}`: `{"[secret]":["[secret]!"]}`,
	} {
		if got := string(m.JSON([]byte(value))); got != want {
			t.Errorf("%s: got %s, want %s", value, got, want)
		}
	}
}

func TestBoundarySplitsNoSecret(t *testing.T) {
	t.Parallel()
	m := New([]byte("abcdefgh"))
	for text, want := range map[string]int{"0123456789xx": 10, "012345abcdefgh": 6, "012345abcd": 6, "01abcdefghxx": 10, "012345abcdxx": 10} {
		if got := m.Boundary([]byte(text), 10); got != want {
			t.Errorf("%s: got %d, want %d", text, got, want)
		}
	}
}
