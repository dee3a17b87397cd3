package cloudformation

import (
	"strings"

	"github.com/covey-dev/covey/internal/permission"
)

// This file holds what Covey knows about AWS's actions and predefined policies.

// readSecret is not an action of Covey's permissions. It adds an entry to the function's secrets.
const readSecret permission.Action = "read"

// access says which of AWS's actions each allow an action of Covey.
type access struct {
	kind    string
	action  permission.Action
	actions string
}

func accesses() []access {
	return []access{
		{"queue", permission.Send, "sqs:SendMessage sqs:SendMessageBatch"},
		{"queue", permission.Receive, "sqs:ReceiveMessage"},
		{"queue", permission.Manage, "sqs:CreateQueue sqs:DeleteQueue sqs:PurgeQueue sqs:SetQueueAttributes"},
		{"queue", permission.Describe, "sqs:GetQueueUrl sqs:GetQueueAttributes"},
		{"topic", permission.Send, "sns:Publish"},
		{"bus", permission.Send, "events:PutEvents"},
		{"stream", permission.Send, "kinesis:PutRecord kinesis:PutRecords"},
		{"stream", permission.Receive, "kinesis:GetRecords kinesis:GetShardIterator"},
		{"stream", permission.Describe, "kinesis:DescribeStream kinesis:ListShards"},
		{"table", permission.Get, "dynamodb:GetItem dynamodb:BatchGetItem dynamodb:ConditionCheckItem"},
		{"table", permission.Put, "dynamodb:PutItem dynamodb:UpdateItem dynamodb:BatchWriteItem"},
		{"table", permission.Delete, "dynamodb:DeleteItem dynamodb:BatchWriteItem"},
		{"table", permission.Scan, "dynamodb:Query dynamodb:Scan"},
		{"table", permission.Manage, "dynamodb:CreateTable dynamodb:UpdateTable dynamodb:DeleteTable dynamodb:UpdateTimeToLive"},
		{"table", permission.Describe, "dynamodb:DescribeTable"},
		{"bucket", permission.Get, "s3:GetObject"},
		{"bucket", permission.Put, "s3:PutObject"},
		{"bucket", permission.Delete, "s3:DeleteObject"},
		{"bucket", permission.Scan, "s3:ListBucket"},
		{"bucket", permission.Describe, "s3:GetBucketLocation"},
		{"function", permission.Invoke, "lambda:InvokeFunction lambda:InvokeAsync"},
		{"function", permission.Inspect, "lambda:GetDurableExecution lambda:GetDurableExecutionHistory lambda:ListDurableExecutionsByFunction"},
		{
			"function", permission.Callback,
			"lambda:SendDurableExecutionCallbackSuccess lambda:SendDurableExecutionCallbackFailure lambda:SendDurableExecutionCallbackHeartbeat",
		},
		{"function", permission.Manage, "lambda:StopDurableExecution"},
		{"function", permission.Push, manageConnections},
		{"secret", readSecret, "secretsmanager:GetSecretValue"},
		{"parameter", readSecret, "ssm:GetParameter ssm:GetParameters ssm:GetParametersByPath"},
	}
}

// impliedBy returns further actions that allow as much on AWS. Each write to a table can return the item, even if its condition fails.
func (a access) impliedBy() string {
	if a.kind == "table" && a.action == permission.Get {
		return "dynamodb:UpdateItem dynamodb:PutItem dynamodb:DeleteItem"
	}
	return ""
}

// includes returns further actions of AWS that Covey's action allows, so that a Deny of one must withhold it.
func (a access) includes() string {
	switch {
	case a.kind == "queue" && a.action == permission.Receive:
		return "sqs:DeleteMessage sqs:ChangeMessageVisibility"
	case a.kind == "bucket" && a.action == permission.Put:
		return "s3:AbortMultipartUpload"
	}
	return ""
}

// needsAll reports whether Covey's action is so much wider than each of AWS's that a policy must allow them all.
func (a access) needsAll() bool { return a.action == permission.Manage }

// servedServices lists the services whose actions need no note: Covey has them, or does their work itself.
const servedServices = "sqs sns events kinesis dynamodb s3 lambda secretsmanager ssm logs xray ec2 sts"

// missingActions has a remedy for those actions of served services that handlers call, but Covey lacks.
func missingActions() map[string]string {
	const readOnly = "functions only read secrets, so keep a value that they change in a table"
	return map[string]string{
		"ssm:putparameter": readOnly, "secretsmanager:putsecretvalue": readOnly, "secretsmanager:createsecret": readOnly,
		"sts:assumerole": "give the function the permissions of that role",
		"sns:subscribe":  "add a trigger on the topic instead",
		"events:putrule": "add a trigger on the bus or a schedule instead",
	}
}

const (
	tableRead  = "dynamodb:GetItem dynamodb:Query dynamodb:Scan "
	tableWrite = "dynamodb:PutItem dynamodb:UpdateItem dynamodb:BatchWriteItem "
	bucketRead = "s3:GetObject s3:ListBucket "
)

// connectorActions maps a kind and a level of access to the actions of a SAM connector.
func connectorActions() map[string]string {
	return map[string]string{
		"table Read": tableRead, "table Write": tableWrite,
		"bucket Read": bucketRead, "bucket Write": "s3:PutObject s3:DeleteObject",
		"queue Read": "sqs:ReceiveMessage", "queue Write": "sqs:SendMessage",
		"topic Write": "sns:Publish", "bus Write": "events:PutEvents", "function Write": "lambda:InvokeFunction",
	}
}

// policyTemplate is one of SAM's. Its parameter is the name or the ARN of a resource.
type policyTemplate struct{ parameter, kind, actions string }

func policyTemplates() map[string]policyTemplate {
	return map[string]policyTemplate{
		"SQSPollerPolicy":                       {"QueueName", "queue", "sqs:ReceiveMessage"},
		"SQSSendMessagePolicy":                  {"QueueName", "queue", "sqs:SendMessage"},
		"SNSPublishMessagePolicy":               {"TopicName", "topic", "sns:Publish"},
		"SNSCrudPolicy":                         {"TopicName", "topic", "sns:Publish"},
		"EventBridgePutEventsPolicy":            {"EventBusName", "bus", "events:PutEvents"},
		"KinesisCrudPolicy":                     {"StreamName", "stream", "kinesis:PutRecord kinesis:GetRecords"},
		"KinesisStreamReadPolicy":               {"StreamName", "stream", "kinesis:GetRecords"},
		"DynamoDBCrudPolicy":                    {"TableName", "table", tableRead + tableWrite},
		"DynamoDBReadPolicy":                    {"TableName", "table", tableRead},
		"DynamoDBWritePolicy":                   {"TableName", "table", tableWrite},
		"DynamoDBStreamReadPolicy":              {"TableName", "table", ""},
		"S3ReadPolicy":                          {"BucketName", "bucket", bucketRead},
		"S3WritePolicy":                         {"BucketName", "bucket", "s3:PutObject"},
		"S3CrudPolicy":                          {"BucketName", "bucket", bucketRead + "s3:PutObject s3:DeleteObject"},
		"S3FullAccessPolicy":                    {"BucketName", "bucket", bucketRead + "s3:PutObject s3:DeleteObject"},
		"LambdaInvokePolicy":                    {"FunctionName", "function", "lambda:InvokeFunction"},
		"AWSSecretsManagerGetSecretValuePolicy": {"SecretArn", "secret", "secretsmanager:GetSecretValue"},
		"SSMParameterReadPolicy":                {"ParameterName", "parameter", "ssm:GetParameter"},
		"SSMParameterWithSlashPrefixReadPolicy": {"ParameterName", "parameter", "ssm:GetParameter"},
		"VPCAccessPolicy":                       {},
	}
}

// foreignActions returns actions that stand for a policy of SAM or AWS on a service that Covey lacks, or nil.
func foreignActions(policy string) []string {
	for _, known := range [][2]string{
		{"SES", "ses:*"},
		{"KMSDecrypt", "kms:Decrypt"},
		{"KMS", "kms:*"},
		{"Cognito", "cognito-idp:*"},
		{"Bedrock", "bedrock:*"},
		{"Polly", "polly:*"},
		{"Rekognition", "rekognition:*"},
		{"Textract", "textract:*"},
		{"Comprehend", "comprehend:*"},
		{"Translate", "translate:*"},
		{"Transcribe", "transcribe:*"},
		{"StepFunctions", "states:*"},
		{"Firehose", "firehose:*"},
		{"Athena", "athena:*"},
		{"CloudWatchPutMetric", "cloudwatch:PutMetricData"},
	} {
		if strings.HasPrefix(strings.TrimPrefix(strings.TrimPrefix(policy, "Amazon"), "AWS"), known[0]) {
			return []string{known[1]}
		}
	}
	return nil
}

func (t *translator) policyTemplate(n *node) []statement {
	known, ok := policyTemplates()[n.key]
	if actions := foreignActions(n.key); actions != nil {
		n.dismiss()
		return []statement{{at: n, actions: actions}}
	} else if !ok {
		t.breakOff(n, "Covey does not know this policy; write what it allows as statements")
		return nil
	}
	n.get("StreamName").dismiss()
	argument := n.get(known.parameter)
	if known.actions == "" {
		argument.dismiss()
		return nil
	}
	resource := argument.symbolic()
	if !strings.HasPrefix(resource, "arn:") {
		resource = target{known.kind, strings.TrimPrefix(resource, "/")}.arn()
	}
	s := statement{at: n, actions: strings.Fields(known.actions), resources: []string{resource}}
	if known.kind == "bucket" {
		s.resources = append(s.resources, resource+"/*")
	}
	if len(n.unread()) > 0 {
		s.doubt = "Covey does not know all of its parameters"
	}
	return []statement{s}
}

// managedPolicies maps AWS's own policies to their actions, which apply to all resources.
func managedPolicies() map[string]string {
	all := map[string]string{
		"AdministratorAccess": "*", "PowerUserAccess": "*",
		"AmazonDynamoDBFullAccess": "dynamodb:*", "AmazonDynamoDBFullAccess_v2": "dynamodb:*", "AmazonDynamoDBReadOnlyAccess": tableRead,
		"AmazonS3FullAccess": "s3:*", "AmazonS3ReadOnlyAccess": bucketRead, "AWSLambdaExecute": "s3:GetObject s3:PutObject",
		"AmazonSQSFullAccess": "sqs:*", "AmazonSQSReadOnlyAccess": "sqs:GetQueueUrl", "AWSLambdaSQSQueueExecutionRole": "sqs:ReceiveMessage",
		"AmazonSNSFullAccess": "sns:*", "AmazonEventBridgeFullAccess": "events:*", "CloudWatchEventsFullAccess": "events:*",
		"AmazonAPIGatewayInvokeFullAccess": "execute-api:Invoke " + manageConnections,
		"AmazonKinesisFullAccess":          "kinesis:*", "AmazonKinesisReadOnlyAccess": "kinesis:GetRecords",
		"AWSLambda_FullAccess": "lambda:*", "AWSLambdaRole": "lambda:InvokeFunction",
		"SecretsManagerReadWrite": "secretsmanager:*", "AmazonSSMReadOnlyAccess": "ssm:GetParameter", "AmazonSSMFullAccess": "ssm:*",
	}
	const needless = "AWSLambdaBasicExecutionRole AWSLambdaBasicDurableExecutionRolePolicy AWSLambdaVPCAccessExecutionRole " +
		"AWSLambdaENIManagementAccess AWSLambdaDynamoDBExecutionRole AWSLambdaKinesisExecutionRole AWSLambdaMSKExecutionRole " +
		"AWSXRayDaemonWriteAccess AWSXrayWriteOnlyAccess CloudWatchLogsFullAccess " +
		"CloudWatchLambdaInsightsExecutionRolePolicy AmazonAPIGatewayPushToCloudWatchLogs"
	for name := range strings.FieldsSeq(needless) {
		all[name] = ""
	}
	return all
}

// managedPolicy returns the statements of a policy that is named, or that a template defines.
func (t *translator) managedPolicy(n *node) []statement {
	if r := n.referent(); r != nil && r.kind != nil {
		t.spend(len(r.statements) * nodeCost)
		return r.statements
	}
	name := n.peek()
	if _, path, byAWS := strings.Cut(name, ":iam::aws:policy/"); byAWS {
		name = path[strings.LastIndex(path, "/")+1:]
	} else if hasHole(name) || strings.HasPrefix(name, "arn:") { // SAM takes a bare name for one of AWS's
		t.breakOff(n, "no template defines the policy %s; import its template too, or write it as statements", name)
		return []statement{{at: n, opaque: "define the policy in a template, or remove it"}}
	}
	if name == "AWSDenyAll" || strings.HasPrefix(name, "AWSCompromisedKeyQuarantine") {
		return []statement{{at: n, deny: true, actions: []string{"*"}, resources: []string{"*"}}}
	}
	actions, known := managedPolicies()[name]
	if foreign := foreignActions(name); foreign != nil {
		n.read = true
		return []statement{{at: n, actions: foreign}}
	} else if !known {
		t.breakOff(n, "Covey does not know the policy %s; write what it allows or denies as statements", name)
	}
	return []statement{{at: n, actions: strings.Fields(actions), resources: []string{"*"}}}
}
