package e2e

import (
	"testing"

	"github.com/covey-dev/covey/node/client/caller"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationHandlersCountTheirRuns(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 1, func(int) []string { return []string{"--runtimes", "python,nodejs"} })
	c.awaitHealthy(1, formTime)
	c.covey("deploy", "--yes", "--data-dir", c.nodes[0].dir, folder(t, "covey.yaml", `app: default
functions:
  python: {runtime: python}
  nodejs: {runtime: nodejs}
  python-twice: {runtime: python, triggers: {python: {async: true, attempts: 2}}}
  nodejs-twice: {runtime: nodejs, triggers: {nodejs: {async: true, attempts: 2}}}
`, "main.py", `import covey
def handler(event, context):
    if context.runs < 3 and not context.last_attempt:
        raise covey.Error("PartnerDown", "try later", retry_after=1)
    return f"run {context.runs}, attempt {context.attempt}, last {str(context.last_attempt).lower()}"
`, "index.js", `const { CoveyError } = require('covey');
exports.handler = (event, { runs, attempt, lastAttempt }) => {
	if (runs < 3 && !lastAttempt) {
		throw new CoveyError('PartnerDown', 'try later', { retryAfterMs: 1000 });
	}
	return 'run ' + runs + ', attempt ' + attempt + ', last ' + lastAttempt;
};
`))
	for _, runtime := range []string{"python", "nodejs"} {
		for name, want := range map[string]string{runtime: "run 3, attempt 1, last false", runtime + "-twice": "run 2, attempt 2, last true"} {
			f := caller.NewFunction[any, string](c.caller(), name)
			receipt, err := f.Submit(t.Context(), nil)
			check(t, err)
			if got, err := f.Wait(t.Context(), receipt.ID); err != nil || got != want {
				t.Errorf("%s: got %q and %v, want %q", name, got, err, want)
			}
			if got, err := f.Invoke(t.Context(), nil); err != nil || got != "run 1, attempt 1, last true" {
				t.Errorf("%s, called synchronously: got %q and %v", name, got, err)
			}
		}
	}
}
