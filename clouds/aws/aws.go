// Package aws serves the APIs of AWS that only give Covey's own services another protocol, with one package for
// each. Beside those, cloudformation translates a project's templates, and imported keeps the files of that project.
//
// S3's API, DynamoDB's data model, durable executions and the Lambda runtime are part of Covey's own design, so they
// are not here. Neither are the protocols and the signatures that all of AWS's APIs share; see node/api/aws.
package aws

import (
	"github.com/covey-dev/covey/clouds/aws/apigateway"
	"github.com/covey-dev/covey/clouds/aws/dynamodb"
	"github.com/covey-dev/covey/clouds/aws/eventbridge"
	"github.com/covey-dev/covey/clouds/aws/kinesis"
	"github.com/covey-dev/covey/clouds/aws/secretsmanager"
	"github.com/covey-dev/covey/clouds/aws/sns"
	"github.com/covey-dev/covey/clouds/aws/sqs"
	"github.com/covey-dev/covey/clouds/aws/ssm"
	"github.com/covey-dev/covey/clouds/aws/sts"
	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/api/aws"
)

// Configure makes a node serve the APIs, and say how to provide the SDKs to a function that lacks them.
func Configure(cfg *node.Config) {
	cfg.AWSServices = services
	cfg.Advise = sdkAdvice
}

func services(b node.Backends) []*aws.Service {
	return []*aws.Service{
		apigateway.New(b.Sockets),
		dynamodb.New(b.Tables, b.Events, b.Publisher, b.Control),
		eventbridge.New(b.Publisher),
		kinesis.New(b.Publisher, b.Connected),
		secretsmanager.New(b.Secrets),
		sns.New(b.Publisher, b.Control.View),
		sqs.New(b.Connected, b.Publisher, b.Control),
		ssm.New(b.Secrets),
		sts.New(),
	}
}
