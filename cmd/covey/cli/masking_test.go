package cli

import (
	"os"
	"strings"
	"testing"
)

// script writes the program of the functions in the folder f.
func (s shop) script(text string) {
	s.t.Helper()
	s.must(os.WriteFile(s.dir+"/f/run", []byte("#!/bin/sh\n"+text), 0o755))
}

func TestSecretsAreMaskedInErrorsAndLogsButNotInResults(t *testing.T) {
	t.Parallel()
	const secret = "S3cr3tValue99"
	s := newShop(t)
	s.must(os.WriteFile(s.dir+"/key", []byte(secret), 0o600))
	s.want(ExitOK, "secret set KEY --from-file "+s.dir+"/key", "")
	s.script(`[ -z "$COVEY_INIT_RUN" ] || { echo "cannot log in with $KEY" >&2; exit 1; }
case $(cat) in
*DurableExecutionArn*) echo '{"Status":"FAILED","Error":{"ErrorMessage":"refused '$KEY'"}}' ;;
*result*) echo "$KEY" ;;
*)
	echo '{"level":"info","msg":"fields","key":"'$KEY'"}' >&2
	printf '%16380s%s\n' long "$KEY" >&2
	echo "unknown url api.example?key=$KEY" >&2
	exit 1
esac
`)
	const settings = "folder: ./f, runtime: exec, command: run, secrets: [KEY]"
	s.want(ExitOK, s.deploy("  api: {"+settings+", triggers: {calls: {queue: calls, attempts: 1}}}\n"+
		"  order: {"+settings+", durable: true}\n  broken: {"+settings+", initRun: true}\n"), "")
	s.want(ExitOK, `invoke api -d "result"`, secret)
	s.want(ExitOK, "queue send calls -d {}", "")
	s.want(ExitOK, "invoke order -d {} --async --execution o1", "")
	printed := []string{
		s.await("dlq list queue/calls -o json", `(?s).*key=\[secret\].*`)[0],
		s.await("logs api -o json", `(?s).*fields.*\[secret\].*long.*key=\[secret\].*`)[0],
		s.await("execution show order o1 -o json", `(?s).*refused \[secret\].*`)[0],
	}
	for _, line := range []string{"invoke api -d {}", "invoke broken"} {
		var out strings.Builder
		if code := Run(t.Context(), s.env(&out, &out), strings.Fields(line)); code == ExitOK || !strings.Contains(out.String(), "[secret]") {
			t.Errorf("covey %s: exit code %d, and\n%s", line, code, &out)
		}
		printed = append(printed, out.String())
	}
	printed = append(printed, s.await("logs broken", `(?s).*log in with \[secret\].*`)[0])
	for _, text := range printed {
		if strings.Contains(text, secret[:4]) || strings.Contains(text, secret[4:]) {
			t.Errorf("the secret shows in:\n%.3000s", strings.ReplaceAll(text, "  ", ""))
		}
	}
}
