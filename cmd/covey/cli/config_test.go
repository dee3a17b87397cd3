package cli

import "testing"

func TestConfigValuesReachFlagsAsWritten(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]string{
		"name: 010":                "010",
		"name: 1.10":               "1.10",
		"name: 2026-01-02":         "2026-01-02",
		"name: [1e3, 'a b', 0x1f]": "1e3,a b,0x1f",
		"a: &n [010]\nname: *n":    "010",
	} {
		values := map[string]any{}
		if err := decodeConfig([]byte(content), values); err != nil || text(values["name"]) != want {
			t.Errorf("%q: got %q, %v", content, text(values["name"]), err)
		}
	}
}
