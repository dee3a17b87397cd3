package cloudformation

import (
	"slices"
	"strings"
)

// kind says how to translate some types of resources. docs/reference/import.md is generated from these declarations.
type kind struct {
	// types is separated by spaces.
	types string
	// summary says what the resource becomes. It is empty if it has no effect.
	summary string
	// becomes is the kind of its name in Covey, if it has one, and nameProperty states that name.
	becomes, nameProperty string
	// standsFor is the property with the resource that a reference to this one means.
	standsFor string
	// declare runs in the first pass, and connect in the second. Both may be nil.
	declare, connect func(*translator, *resource)
	shape
}

// Remedies that several properties share.
const (
	noEncryption = "Covey does not encrypt with KMS; encrypt the nodes' disks"
	noThrottling = "Covey has no limits per API; set rate and burst on the functions"
	noValidation = "the handler now gets invalid requests too; add a schema to the route"
	noVariables  = "Covey has no stage variables; use the function's variables"
	noHeaders    = "Covey changes only the CORS headers of responses; set others in the handler, on the objects or in a proxy"
	noCanary     = "a deploy switches at once; for a canary, see `covey alias set --help`"
)

// Paths that several shapes ignore.
const (
	tags           = " Tags.** "
	throughput     = "ProvisionedThroughput|OnDemandThroughput|WarmThroughput.ReadCapacityUnits|WriteCapacityUnits|MaxReadRequestUnits|MaxWriteRequestUnits|ReadUnitsPerSecond|WriteUnitsPerSecond"
	methodSettings = "MethodSettings.HttpMethod|ResourcePath|LoggingLevel|DataTraceEnabled|MetricsEnabled|CachingEnabled|CacheTtlInSeconds|CacheDataEncrypted "
	routeSettings  = "DetailedMetricsEnabled|LoggingLevel|DataTraceEnabled "
)

// templateShape covers all but the properties of resources.
func templateShape() shape {
	return shape{ignored: "AWSTemplateFormatVersion Description Metadata|Mappings|Conditions|Rules.** " +
		"Parameters.*.Type|Default|NoEcho|AllowedValues|Description|AllowedPattern|ConstraintDescription|MinLength|MaxLength|MinValue|MaxValue " +
		"Outputs.*.Description|Value|Condition.** Outputs.*.Export.Name.** " +
		"Resources.*.Description|DependsOn|DeletionPolicy|UpdateReplacePolicy|UpdatePolicy|Metadata.**"}
}

// kinds returns the resources that Covey knows. Each comes after those that it builds on.
func kinds() []kind {
	nested := kind{
		types: stackTypes, summary: "the resources of its template, if that is in the project", declare: (*translator).stack,
		shape: shape{ignored: "Location TemplateURL TimeoutInMinutes NotificationARNs" + tags},
	}
	return slices.Concat([]kind{nested}, dataKinds(), apiKinds(), functionKinds(), eventKinds(), distributionKinds())
}

func dataKinds() []kind {
	return []kind{
		{
			types: "AWS::SQS::Queue", summary: "a queue", becomes: "queue", nameProperty: "QueueName",
			declare: (*translator).queue,
			shape: shape{
				ignored: "SqsManagedSseEnabled KmsDataKeyReusePeriodSeconds ReceiveMessageWaitTimeSeconds MaximumMessageSize " +
					"FifoThroughputLimit RedriveAllowPolicy.redrivePermission|sourceQueueArns" + tags,
				reported: map[string]string{"KmsMasterKeyId": noEncryption},
			},
		},
		{
			types: "AWS::SNS::Topic", summary: "a topic, and a trigger for each subscription", becomes: "topic", nameProperty: "TopicName",
			declare: (*translator).plainSource, connect: (*translator).topicSubscriptions,
			shape: shape{
				ignored:  "DisplayName FifoTopic TracingConfig SignatureVersion" + tags,
				reported: map[string]string{"KmsMasterKeyId": noEncryption, "ContentBasedDeduplication": "give each message a MessageDeduplicationId"},
			},
		},
		{
			types: "AWS::Events::EventBus", summary: "a bus", becomes: "bus", nameProperty: "Name", declare: (*translator).plainSource,
			shape: shape{ignored: "Description LogConfig.IncludeDetail|Level" + tags, reported: map[string]string{"KmsKeyIdentifier": noEncryption}},
		},
		{
			types: "AWS::Kinesis::Stream", summary: "a stream with one shard", becomes: "stream", nameProperty: "Name", declare: (*translator).stream,
			shape: shape{ignored: "ShardCount StreamModeDetails.StreamMode" + tags, reported: map[string]string{"StreamEncryption": noEncryption}},
		},
		{
			types: "AWS::Kinesis::StreamConsumer", summary: "its stream", standsFor: "StreamARN",
			shape: shape{ignored: "StreamARN ConsumerName" + tags},
		},
		{
			types: "AWS::S3::Bucket", summary: "a bucket, and a trigger for each notification", becomes: "bucket", nameProperty: "BucketName",
			declare: (*translator).bucket, connect: (*translator).bucketNotifications,
			shape: shape{
				ignored: "PublicAccessBlockConfiguration.BlockPublicAcls|BlockPublicPolicy|IgnorePublicAcls|RestrictPublicBuckets " +
					"OwnershipControls.Rules.ObjectOwnership BucketEncryption.ServerSideEncryptionConfiguration.BucketKeyEnabled" + tags,
				reported: map[string]string{
					"BucketEncryption":        noEncryption,
					"AccessControl":           "buckets are private; to publish one, add a route with staticBucket",
					"WebsiteConfiguration":    "to serve the bucket, add a route with staticBucket",
					"VersioningConfiguration": "Covey keeps only the latest version of an object; schedule backups",
					"LifecycleConfiguration":  "objects never expire; delete them from a scheduled function",
					"CorsConfiguration":       "pages of any origin may use presigned URLs; to restrict them, call PutBucketCors",
				},
			},
		},
		{
			types: "AWS::DynamoDB::Table AWS::DynamoDB::GlobalTable", summary: "a typed table with its indexes, expiry and stream",
			becomes: "table", nameProperty: "TableName", declare: (*translator).table, connect: (*translator).tableToStream,
			shape: shape{
				ignored: "BillingMode TableClass DeletionProtectionEnabled ContributorInsightsSpecification.Enabled " + throughput +
					" GlobalSecondaryIndexes." + throughput + " SSESpecification.SSEEnabled|SSEType" + tags,
				reported: map[string]string{
					"SSESpecification.KMSMasterKeyId":  noEncryption,
					"PointInTimeRecoverySpecification": "schedule backups of the cluster; see `covey backup --help`",
					"Replicas":                         "a cluster has one region, and replicates each table on its voters",
				},
			},
		},
		{
			types: "AWS::Serverless::SimpleTable", summary: "a typed table", becomes: "table", nameProperty: "TableName",
			declare: (*translator).simpleTable, shape: shape{ignored: throughput + " SSESpecification.SSEEnabled|SSEType" + tags},
		},
		{
			types: "AWS::SecretsManager::Secret", summary: "a secret that you set, for the functions that may read it", becomes: "secret", nameProperty: "Name",
			declare: (*translator).storedValue,
			shape:   shape{ignored: "Description SecretString KmsKeyId GenerateSecretString.**" + tags},
		},
		{
			types: "AWS::SSM::Parameter", summary: "the same; a parameter that refers to it gets its value", becomes: "parameter", nameProperty: "Name",
			declare: (*translator).storedValue, shape: shape{ignored: "Description Type Value Tier DataType AllowedPattern" + tags},
		},
	}
}

func functionKinds() []kind {
	const ignored = "Tracing TracingConfig.Mode KmsKeyArn RuntimeManagementConfig.** RecursiveLoop VersionDescription " +
		"AutoPublishCodeSha256 AutoPublishAliasAllProperties PropagateTags RolePath AssumeRolePolicyDocument.** " +
		"LoggingConfig.LogGroup|SystemLogLevel" + tags
	function := shape{ignored: ignored, reported: map[string]string{
		"VpcConfig":            "the function reaches only the internet; list private addresses under network",
		"FileSystemConfigs":    "Covey mounts no shared file system; use a bucket",
		"CodeSigningConfigArn": "Covey checks no signatures; limit who has a deploy token",
		"DeploymentPreference": noCanary,
		"TenancyConfig":        "tenants share the function's instances, and its context has no tenant ID; deploy an app for each tenant that needs isolation",
	}}
	return []kind{
		{
			types: "AWS::IAM::ManagedPolicy AWS::IAM::Policy AWS::IAM::RolePolicy", summary: "permissions of the functions that have its roles",
			declare: (*translator).policy, connect: (*translator).attachPolicy, shape: shape{ignored: "PolicyName ManagedPolicyName Description Path"},
		},
		{
			types: "AWS::IAM::Role", summary: "permissions of the functions that have it", declare: (*translator).role,
			shape: shape{ignored: "AssumeRolePolicyDocument.** RoleName Description Path MaxSessionDuration Policies.PolicyName" + tags},
		},
		{
			types: "AWS::Serverless::LayerVersion AWS::Lambda::LayerVersion", summary: "an entry in layers", declare: (*translator).layer,
			shape: shape{ignored: "LayerName Description LicenseInfo RetentionPolicy CompatibleRuntimes CompatibleArchitectures"},
		},
		{
			types: "AWS::Serverless::Function AWS::Lambda::Function", summary: "a function with the runtime lambda, its triggers and its permissions",
			becomes: "function", nameProperty: "FunctionName", declare: (*translator).declareFunction, connect: (*translator).connectFunction, shape: function,
		},
		{
			types: "AWS::Lambda::Version AWS::Lambda::Alias", summary: "the function's live version, and its minInstances", standsFor: "FunctionName",
			connect: (*translator).alias,
			shape:   shape{ignored: "Description FunctionVersion CodeSha256", reported: map[string]string{"RoutingConfig": noCanary}},
		},
		{
			types: "AWS::Lambda::EventInvokeConfig", summary: "retries and destinations of asynchronous calls and of triggers",
			connect: (*translator).invokeConfigResource, shape: shape{ignored: "Qualifier"},
		},
		{
			types: "AWS::Lambda::Permission", summary: "nothing, since a trigger needs no permission; one for an account is reported",
			connect: (*translator).lambdaPermission, shape: shape{ignored: "SourceArn SourceAccount InvokedViaFunctionUrl"},
		},
		{types: "AWS::Serverless::Connector", summary: "permissions of a function", connect: (*translator).connectorResource},
		{
			types:   "AWS::SQS::QueuePolicy AWS::SQS::QueueInlinePolicy AWS::SNS::TopicPolicy AWS::SNS::TopicInlinePolicy AWS::S3::BucketPolicy",
			summary: "a Deny on its resources applies to every function; an Allow for anything but a service is reported", connect: (*translator).resourcePolicy,
			shape: shape{ignored: "Queues Queue Topics TopicArn Bucket"},
		},
		{
			types: "AWS::Logs::LogGroup",
			shape: shape{ignored: "LogGroupName RetentionInDays LogGroupClass KmsKeyId" + tags},
		},
		{
			types: "AWS::CDK::Metadata Custom::LogRetention Custom::S3AutoDeleteObjects Custom::ApiGatewayAccountRole AWS::ApiGateway::Account",
			shape: shape{ignored: "Analytics Modules ServiceToken LogGroupName RetentionInDays BucketName CloudWatchRoleArn RoleArn Version"},
		},
	}
}

func eventKinds() []kind {
	return []kind{
		{
			types: "AWS::Lambda::EventSourceMapping", summary: "a trigger on a queue, stream or table",
			connect: (*translator).mappingResource, shape: mappingShape(),
		},
		{
			types: "AWS::SNS::Subscription", summary: "a trigger on a topic, to a function, a queue, or a connection that you create",
			connect: (*translator).subscriptionResource, shape: shape{ignored: "Region"},
		},
		{
			types: "AWS::Events::ApiDestination", summary: "a connection that you create", declare: (*translator).apiDestination,
			shape: shape{
				ignored:  "Name Description ConnectionArn InvocationEndpoint",
				reported: map[string]string{"InvocationRateLimitPerSecond": "Covey has no rate for connections; set maxConcurrency on the trigger"},
			},
		},
		{
			types: "AWS::Events::Connection", summary: "the credentials that you give that connection", declare: (*translator).eventConnection,
			shape: shape{ignored: "Name Description KmsKeyIdentifier AuthParameters.BasicAuthParameters|ApiKeyAuthParameters.**"},
		},
		{
			types: "AWS::Events::Rule", summary: "a trigger on a bus or a schedule for each target",
			connect: (*translator).rule, shape: shape{ignored: "Name Description RoleArn Targets.Id|RoleArn" + tags},
		},
		{
			types: "AWS::Scheduler::Schedule", summary: "a schedule", connect: (*translator).scheduleResource,
			shape: shape{ignored: "Name Description GroupName KmsKeyArn Target.RoleArn"},
		},
		{types: "AWS::Scheduler::ScheduleGroup", shape: shape{ignored: "Name" + tags}},
		{
			types: "Custom::S3BucketNotifications", summary: "triggers on a bucket, as CDK writes them",
			connect: (*translator).cdkNotifications, shape: shape{ignored: "ServiceToken Managed SkipDestinationValidation"},
		},
		{
			types: "Custom::S3", summary: "the same, as the Serverless Framework writes them",
			connect: (*translator).serverlessNotifications, shape: shape{ignored: "ServiceToken"},
		},
	}
}

func apiKinds() []kind {
	const api = "Name Description Version FailOnWarnings AlwaysDeploy OpenApiVersion Mode MergeDefinitions DisableSchemaValidation " +
		"PropagateTags MinimumCompressionSize SecurityPolicy EndpointAccessMode IpAddressType EndpointConfiguration.IpAddressType Models.** "
	const stage = "StageName Description TracingEnabled CacheClusterSize " +
		methodSettings + "DefaultRouteSettings." + routeSettings + "RouteSettings.*." + routeSettings + tags
	const throttling = "ThrottlingBurstLimit|ThrottlingRateLimit"
	reported := map[string]string{
		"MethodSettings|DefaultRouteSettings." + throttling: noThrottling,
		"RouteSettings.*." + throttling:                     noThrottling,
		"Variables|StageVariables":                          noVariables,

		"CacheClusterEnabled": "Covey caches no responses, so every request calls the function; cache in the handler or in a proxy",
		"CanarySetting":       noCanary,
		"GatewayResponses":    noGatewayResponses,
	}
	return []kind{
		{
			types:   "AWS::Serverless::Api AWS::Serverless::HttpApi AWS::ApiGateway::RestApi AWS::ApiGatewayV2::Api",
			summary: "routes, also from its OpenAPI document; a WebSocket API is one route, to a function that the import adds",
			declare: (*translator).declareAPI, connect: (*translator).connectAPI, shape: shape{ignored: api + stage, reported: reported},
		},
		{
			types: "AWS::ApiGateway::Authorizer AWS::ApiGatewayV2::Authorizer", summary: "the authorizer of routes", connect: (*translator).authorizerResource,
			shape: shape{ignored: "AuthType AuthorizerCredentials AuthorizerCredentialsArn AuthorizerResultTtlInSeconds EnableSimpleResponses"},
		},
		{
			types:   "AWS::ApiGateway::ApiKey AWS::ApiGateway::UsagePlan AWS::ApiGateway::UsagePlanKey",
			summary: "a secret that you set to the keys, for an authorizer of the routes that need one",
			shape: shape{
				ignored: "Name Description Enabled Value CustomerId GenerateDistinctId StageKeys.RestApiId|StageName " +
					"UsagePlanName ApiStages.ApiId|Stage KeyId KeyType UsagePlanId" + tags,
				reported: map[string]string{"Quota|Throttle": noUsagePlans, "ApiStages.Throttle.*": noUsagePlans},
			},
		},
		{
			types: "AWS::ApiGateway::Model AWS::ApiGatewayV2::Model", summary: "the schema of the routes that validate their bodies with it",
			shape: shape{ignored: "RestApiId ApiId Name Description ContentType Schema.**"},
		},
		{
			types: "AWS::ApiGateway::RequestValidator", summary: "the same; a check that no route can make, such as for a required parameter, is refused until you waive it",
			shape: shape{ignored: "RestApiId Name ValidateRequestBody ValidateRequestParameters"},
		},
		{
			types: "AWS::ApiGateway::DocumentationPart AWS::ApiGateway::DocumentationVersion",
			shape: shape{ignored: "RestApiId Location.** Properties Description DocumentationVersion"},
		},
		{types: "AWS::ApiGateway::Resource", summary: "a part of a route's path", shape: shape{ignored: "RestApiId ParentId PathPart"}},
		{
			types: "AWS::ApiGateway::Method", summary: "a route to a function, also for an integration with a mapping or a service, or the CORS settings of its path", connect: (*translator).method,
			shape: shape{
				ignored: "OperationName RequestParameters.* MethodResponses.StatusCode MethodResponses.ResponseParameters|ResponseModels.* " +
					"Integration.IntegrationHttpMethod|Credentials|TimeoutInMillis|PassthroughBehavior|ContentHandling|CacheKeyParameters|CacheNamespace|ResponseTransferMode " +
					"Integration.IntegrationResponses|RequestTemplates|RequestParameters.** RequestModels.*",
			},
		},
		{
			types: "AWS::ApiGatewayV2::Integration", summary: "the function of routes, which the import adds for a service or a server", connect: (*translator).integration,
			shape: shape{ignored: "Description IntegrationMethod CredentialsArn TimeoutInMillis"},
		},
		{
			types: "AWS::ApiGatewayV2::IntegrationResponse", summary: "how that function maps an answer, in a WebSocket API", declare: (*translator).integrationResponse,
			shape: shape{ignored: "IntegrationResponseKey TemplateSelectionExpression ResponseTemplates.*"},
		},
		{
			types: "AWS::ApiGatewayV2::RouteResponse", summary: "the sending of that answer to the client", declare: (*translator).routeResponse,
			shape: shape{ignored: "RouteResponseKey"},
		},
		{types: "AWS::ApiGatewayV2::Route", summary: "a route, or one of those in a WebSocket API's function", connect: (*translator).routeResource, shape: shape{ignored: "OperationName"}},
		{types: "AWS::Lambda::Url", summary: "a route for all paths", connect: (*translator).urlResource, shape: shape{ignored: "Qualifier"}},
		{
			types:   "AWS::ApiGateway::Stage AWS::ApiGatewayV2::Stage AWS::ApiGateway::Deployment AWS::ApiGatewayV2::Deployment",
			summary: "the stage that authorizers see; paths have none", connect: (*translator).stage,
			shape: shape{ignored: "DeploymentId AutoDeploy ClientCertificateId DocumentationVersion " + stage, reported: reported},
		},
		{
			types:   "AWS::ApiGateway::BasePathMapping AWS::ApiGatewayV2::ApiMapping",
			summary: "the domain of the API's routes", connect: (*translator).domainMapping, shape: shape{ignored: "Stage"},
		},
		{
			types: "AWS::ApiGateway::DomainName AWS::ApiGatewayV2::DomainName", summary: "the same", standsFor: "DomainName", declare: (*translator).declareDomain,
			shape: shape{ignored: "DomainName CertificateArn RegionalCertificateArn SecurityPolicy EndpointConfiguration.Types " +
				"DomainNameConfigurations.CertificateArn|CertificateName|EndpointType|SecurityPolicy" + tags},
		},
	}
}

const noGatewayResponses = "Covey writes its own error responses; check that clients do not depend on these"

// remedyFor says what to do without a type of resource.
func remedyFor(typeName string) string {
	for _, r := range [][2]string{
		{"AWS::Serverless::StateMachine AWS::StepFunctions::", "write the workflow as a durable function"},
		{"AWS::Cognito::", "use any issuer of JWTs, such as Keycloak or the pool on AWS"},
		{"AWS::CloudWatch:: AWS::Logs::", "use `covey logs`, and alert on Covey's metrics"},
		{"AWS::Route53:: AWS::CertificateManager::", "point the domain at the nodes, and give it a certificate; see `covey domain --help`"},
		{"AWS::CloudFront::", "do its work in a handler, or in a proxy in front of the nodes"},
		{"Custom::CDKBucketDeployment", "copy the files to the bucket with `aws s3 sync`"},
		{"AWS::ApiGateway::GatewayResponse", noGatewayResponses},
		{"AWS::WAF", "put a firewall in front of the nodes"},
		{"AWS::KMS::", "encrypt the nodes' disks, and keep a key that handlers use on AWS"},
		{"AWS::IAM::", "give people and programs a token; see `covey token --help`"},
		{"Custom:: AWS::CloudFormation::CustomResource", "do its work by hand, or in the app's migration"},
	} {
		for prefix := range strings.FieldsSeq(r[0]) {
			if strings.HasPrefix(typeName, prefix) {
				return r[1]
			}
		}
	}
	return "run it elsewhere, or check that the app works without it"
}
