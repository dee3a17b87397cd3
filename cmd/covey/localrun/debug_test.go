package localrun

import "testing"

func TestDebuggersListenOnLoopback(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]string{
		"node --inspect=0.0.0.0:9339 a.js":                  "node --inspect=127.0.0.1:9339 a.js",
		"node --inspect-brk='[::]:9339' a.js":               "node --inspect-brk='127.0.0.1:9339' a.js",
		"node --inspect=laptop a.js":                        "node --inspect=127.0.0.1 a.js",
		"node --inspect=9339 a.js --listen 0.0.0.0":         "node --inspect=9339 a.js --listen 0.0.0.0",
		"python -m debugpy --listen 0.0.0.0:5678 server.py": "python -m debugpy --listen 127.0.0.1:5678 server.py",
		"python -m debugpy --listen 5678 server.py":         "python -m debugpy --listen 5678 server.py",
	} {
		if got := onLoopback(command); got != want {
			t.Errorf("%s becomes %s, want %s", command, got, want)
		}
	}
}
