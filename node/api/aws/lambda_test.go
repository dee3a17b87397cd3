package aws

import (
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

func TestEachLambdaOperationIsRefusedByName(t *testing.T) {
	t.Parallel()
	for line := range strings.Lines(lambdaRoutes + "GET GET /2015-03-31/unknown") {
		route := strings.Fields(line)
		w, r := httptest.NewRecorder(), httptest.NewRequest(route[1], regexp.MustCompile(`\{\w+\}`).ReplaceAllString(route[2], "arn%3Aa%2Fb"), nil)
		r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential=K/20261218/us-east-1/lambda/aws4_request,")
		if Unsupported(w, r); !regexp.MustCompile(`lambda operation ` + route[0] + `\b`).Match(w.Body.Bytes()) {
			t.Errorf("%s: %s", route[0], w.Body)
		}
	}
}
