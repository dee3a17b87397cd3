package container

import (
	"fmt"
	"strings"
	"testing"
)

func TestUsersResolveAsInDocker(t *testing.T) {
	t.Parallel()
	table := func(rows ...string) (all [][]string) {
		for _, row := range rows {
			all = append(all, strings.Split(row, ":"))
		}
		return all
	}
	passwd := table("root:x:0:0::/root:/bin/sh", "web:x:33:34::/srv:/bin/sh", "huge:x:70000:1::/:")
	group := table("root:x:0:", "web:x:34:", "mail:x:8:other,web")
	for spec, want := range map[string]string{
		"":         "{0 0 [] /root}",
		"web":      "{33 34 [8] /srv}",
		"33":       "{33 34 [8] /srv}",
		"web:mail": "{33 8 [] /srv}",
		"1001":     "{1001 0 [] /}",
		"1001:77":  "{1001 77 [] /}",
		"ghost":    `/etc/passwd: no entry for "ghost"`,
		"web:none": `/etc/group: no entry for "none"`,
		"huge":     "/etc/passwd: id 70000 is not between 0 and 65535",
	} {
		u, err := lookUp(spec, passwd, group)
		got := fmt.Sprint(u)
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("USER %s: got %s, want %s", spec, got, want)
		}
	}
}

func TestStopSignalsAreParsedAsDockerDoes(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int{"SIGQUIT": 3, "quit": 3, "9": 9, "SIGRTMIN+3": 37, "RTMAX-1": 63, "RTMIN": 34, "0": 0, "65": 0, "SIGNONE": 0} {
		if got := parseSignal(text); int(got) != want {
			t.Errorf("%s: got %d, want %d", text, got, want)
		}
	}
}
