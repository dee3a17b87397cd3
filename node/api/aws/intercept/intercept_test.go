package intercept

import (
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/netpolicy"
)

func TestEveryServiceOfAWSIsInterceptedButNoCustomersHost(t *testing.T) {
	t.Parallel()
	for want, names := range map[bool]string{
		true: `sqs.us-east-1 eu-west-1.queue sts iam monitoring.eu-west-1 logs.us-gov-west-1 email.us-east-1 kms-fips.us-east-2
			bedrock-runtime.us-west-2 api.ecr.eu-central-1 streams.dynamodb.us-east-1 data-ats.iot.us-east-1`,
		false: `s3 s3.us-east-1 data.s3.us-east-1 api.s3-website.eu-west-1 datasets.s3 a1b2.execute-api.us-east-1 checkip
			db.c9ak.us-east-1.rds shop-1.us-east-1.elb 123.dkr.ecr.us-east-1 cognito-idp.us-east-1`,
	} {
		for name := range strings.FieldsSeq(names) {
			if got := isService(name + ".amazonaws.com"); got != want {
				t.Errorf("%s: got %v", name, got)
			}
		}
	}
	if !isService("logs.us-east-1.api.aws") || isService("sqs.us-east-1.amazonaws.com.example.org") {
		t.Error("the domain is misjudged")
	}
}

func TestAClientThatIgnoresItsEndpointIsReportedOnce(t *testing.T) {
	t.Parallel()
	var lines []string
	guest := executor.Guest{
		Env:    map[string]string{"AWS_ENDPOINT_URL_DYNAMODB": "http://db:8000", "AWS_ENDPOINT_URL_SQS": "http://mq", "AWS_ENDPOINT_URL_SNS": "https://sns.eu-west-1.amazonaws.com"},
		Policy: func() *netpolicy.Policy { return new(netpolicy.Policy) },
		Log:    func(line string) { lines = append(lines, line) },
	}
	in := instance{Interceptor: &Interceptor{URL: &url.URL{Scheme: "http", Host: "covey:7070"}}, guest: guest, reported: new(sync.Map)}
	for name := range strings.FieldsSeq("dynamodb.us-east-1 dynamodb.us-east-1 kinesis.us-east-1 sns.eu-west-1 eu-west-1.queue") {
		if !in.Serves(netpolicy.Destination{Port: 443, Names: []string{name + ".amazonaws.com"}}) {
			t.Errorf("%s is not served", name)
		}
	}
	if len(lines) != 2 || !strings.Contains(lines[0], "AWS_ENDPOINT_URL_DYNAMODB") || !strings.Contains(lines[1], "AWS_ENDPOINT_URL_SQS") {
		t.Errorf("got %q", lines)
	}
}
