package e2e

import (
	"context"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// The same code runs in a function with Debian's boto3, which speaks SQS's query protocol,
// and outside with a current one. No trigger names a format.
func TestIntegrationAWSServicesAndTheirEvents(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, awsPython, "-c", "import boto3")
	packages := testenv.Dependency(t, "powertools")
	c := newCluster(t, 1)
	for line := range strings.Lines(`deploy app testdata/services --runtime lambda --handler app.handler --timeout 3m --set startTimeout=1m --memory 512MiB --max-instances 1
		deploy broken testdata/services --runtime lambda --handler check.handler --timeout 3m --set startTimeout=1m --no-check
		queue create seen
		queue create jobs
		topic create news
		topic create quiet
		bus create sales
		stream create clicks
		bucket create files
		table create carts
		trigger create jobs app --queue jobs
		trigger create news app --topic news
		trigger create sales app --bus sales
		trigger create clicks app --stream clicks --pattern {"detail":{"n":[1]}}
		trigger create files app --bucket files
		trigger create carts app --table carts
		trigger create one app --route /one/{id} --auth public --set payload=1.0
		trigger create two app --route /two --auth public
		item put carts:ann {"n":1}`) {
		c.covey(append(strings.Fields(line), "--app", "shop", "--data-dir", c.nodes[0].dir)...)
	}
	id, secret := c.accessKey("--scope", "deploy", "--only-app", "shop")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, awsPython, "-B", "-S", "testdata/services/check.py")
	cmd.Env = awsEnvironment(t, "PYTHONPATH="+packages, "AWS_ENDPOINT_URL="+c.nodes[0].url(), "AWS_ACCESS_KEY_ID="+id, "AWS_SECRET_ACCESS_KEY="+secret)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
