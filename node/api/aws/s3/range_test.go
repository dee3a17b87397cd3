package s3

import "testing"

// FuzzRange checks that a parsed range always lies within the object.
func FuzzRange(f *testing.F) {
	for _, header := range []string{"bytes=0-0", "bytes=5-", "bytes=-5", "bytes=9-3", "bytes=a-b", "bytes=18446744073709551615-", "bytes=-0", "", "bytes=-"} {
		f.Add(header, int64(10))
	}
	f.Fuzz(func(t *testing.T, header string, size int64) {
		if size < 0 {
			return
		}
		s, ok, err := parseRange(header, size)
		if err != nil {
			return
		}
		if s.offset < 0 || s.length < 0 || s.offset+s.length > size || ok && s.length == 0 || !ok && s != (span{0, size}) {
			t.Errorf("%q of %d: %+v, %v", header, size, s, ok)
		}
	})
}

func TestHostsNameBuckets(t *testing.T) {
	t.Parallel()
	for host, want := range map[string]string{
		"pictures.s3.example.com":      "pictures",
		"a.b.s3.example.com:7070":      "a.b",
		"pictures.localhost:7070":      "pictures",
		"pictures.s3.localhost":        "pictures",
		"s3.localhost:7070":            "",
		"localhost:7070":               "",
		"s3.example.com":               "",
		"covey.example.com":            "",
		"127.0.0.1:7070":               "",
		"[::1]:7070":                   "",
		"pictures.s3.eu.example.com:1": "pictures",
	} {
		if got := HostBucket(host, ""); got != want {
			t.Errorf("%s: %q, want %q", host, got, want)
		}
	}
}
