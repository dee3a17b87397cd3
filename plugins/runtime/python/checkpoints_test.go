package python_test

import (
	"context"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

// These stand in for AWS's packages. test/e2e has the real ones.
const (
	fakeSDK = `import boto3
from botocore.config import Config

class LambdaClient:
    _cached_boto_client = None

    @classmethod
    def initialize_client(cls):
        if cls._cached_boto_client is None:
            cls._cached_boto_client = boto3.client("lambda", config=Config())
        return cls._cached_boto_client
`
	fakeBoto = `class client:
    def __init__(self, service, config):
        pass

    def checkpoint_durable_execution(self, **request):
        return {"CheckpointToken": "http"}
`
	checkpointer = `import sys
from aws_durable_execution_sdk_python.lambda_service import LambdaClient

def handler(event, context):
    response = LambdaClient.initialize_client().checkpoint_durable_execution(DurableExecutionArn="arn")
    return f"{response['CheckpointToken']} {'boto3' in sys.modules}"
`
	threadedCheckpointer = `from concurrent.futures import ThreadPoolExecutor
import covey
from aws_durable_execution_sdk_python.lambda_service import LambdaClient

pool = ThreadPoolExecutor(1)

def handler(event, context):
    global pending
    if event == 0:
        pending = pool.submit(LambdaClient.initialize_client().checkpoint_durable_execution, DurableExecutionArn="arn")
        covey.invoke("await")
        return "sent"
    covey.invoke("release")
    return pending.result()["CheckpointToken"]
`
	receipt = `{"CheckpointToken":"socket","NewExecutionState":{"Operations":[]}}`
)

func loadDurable(t *testing.T, sdk, source string, host plugins.HostHandler) *function {
	code := t.TempDir()
	if err := os.CopyFS(code, fstest.MapFS{
		"aws_durable_execution_sdk_python/lambda_service.py": {Data: []byte(sdk)},
		"boto3.py":             {Data: []byte(fakeBoto)},
		"botocore/__init__.py": {},
		"botocore/config.py":   {Data: []byte("Config = dict\n")},
		"main.py":              {Data: []byte(source)},
	}); err != nil {
		t.Fatal(err)
	}
	return load(t, "main.handler", host, func(s *plugins.Setup) {
		s.Code = code
		for _, name := range []string{"COVEY_DURABLE", "AWS_ENDPOINT_URL", "AWS_ACCESS_KEY_ID"} {
			s.Env = append(s.Env, frame.Attribute{Name: name, Value: "1"})
		}
	})
}

func TestIntegrationAThreadThatAwaitsACheckpointHoldsUpNoOtherCall(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	arrived, released := make(chan struct{}, 1), make(chan struct{}, 1)
	f := loadDurable(t, fakeSDK, threadedCheckpointer, func(ctx context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
		wait := arrived
		switch call.Target {
		case "release":
			released <- struct{}{}
			return &plugins.HostReply{}, nil
		case "arn":
			arrived <- struct{}{}
			wait = released
		}
		select {
		case <-wait:
		case <-ctx.Done():
		}
		return &plugins.HostReply{Body: []byte(receipt)}, ctx.Err()
	})
	for range 10 { // either thread may be the one that reads
		want(t, f.must("0"), "sent")
		want(t, f.must("1"), "socket")
	}
}

func TestIntegrationCheckpointsTakeTheSocketIfNodeAndSDKAllow(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, c := range []struct {
		name, sdk, want string
		refusal         error
	}{
		{"known SDK", fakeSDK, "socket False", nil},
		{"older node", fakeSDK, "http True", &frame.Failure{Kind: frame.KindPlatform, Type: frame.ErrorUnknownOperation}},
		{"client kept elsewhere", strings.ReplaceAll(fakeSDK, "_cached_boto_client", "_client"), "http True", nil},
		{"boto3 needed by the import", fakeSDK + "DEFAULT = Config()\n", "http True", nil},
		{"boto3 needed by another function", fakeSDK + "def other():\n    return boto3.client\n", "http True", nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := loadDurable(t, c.sdk, checkpointer, func(context.Context, *plugins.HostCall) (*plugins.HostReply, error) {
				return &plugins.HostReply{Body: []byte(receipt)}, c.refusal
			})
			want(t, f.must("0"), c.want)
		})
	}
}
