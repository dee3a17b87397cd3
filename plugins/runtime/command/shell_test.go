package command

import "testing"

func TestALineNeedsItsArgumentOnlyIfTheShellExpandsIt(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]bool{
		`curl -O "$1"`:                true,
		`echo $1 | wc -c`:             true,
		`echo "it's ${1%.*}"`:         true,
		`echo "${1}" "${1:?}"`:        true,
		`echo "$@"`:                   true,
		`awk '{print $2}' "$1"`:       true,
		`awk '{print $1}'`:            false,
		`awk "{print \$1}"`:           false,
		`cat "${1:--}" "${1-}" ${10}`: false,
		`sort | wc -l; echo $`:        false,
		`echo ${#1}`:                  true,
		`for x; do echo "$x"; done`:   true,
		"# don't retry\ncurl \"$1\"":  true,
		`set -eu -o pipefail; cat $1`: true,
		`set -- $1; echo $2`:          true,
		`set -- $(wc); echo $1`:       false,
		`f() { echo "$1"; }; f $(wc)`: false,
		`for x in a b; do wc; done`:   false,
		"cat <<'E'\n$1\nE":            false,
	} {
		if got := needsArgument(line); got != want {
			t.Errorf("%s: got %v", line, got)
		}
	}
}

func TestASubstitutionHasQuotesOfItsOwn(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]bool{
		`echo "sum: $(awk '{s += $1} END {print s}')"`: false,
		"echo \"sum: `awk '{print $1}'`\"":             false,
		`echo "$( (sort) | awk '{print $1}')"`:         false,
		`echo "$(echo ")" | awk '{print $1}')"`:        false,
		`echo "$(basename "$1")"`:                      true,
		`echo "$(date) is '$1'"`:                       true,
		"echo \"`date` is '$1'\"":                      true,
		`echo "$((1 + 2)) (is '$1')"`:                  true,
		`case x in x) echo "$1";; esac`:                true,
	} {
		if got := needsArgument(line); got != want {
			t.Errorf("%s: got %v", line, got)
		}
	}
}
