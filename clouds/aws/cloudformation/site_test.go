package cloudformation

import (
	"strings"
	"testing"
)

func TestEachAPIKeepsItsPathsOnItsOwnHost(t *testing.T) {
	t.Parallel()
	in := project("t.yaml", oneFunction("FunctionUrlConfig: {AuthType: NONE}, Events: {E: {Type: Api, Properties: {Path: /a, Method: get}}}, "+
		"Environment: {Variables: {HOOK: !Sub 'https://${ServerlessRestApi}.execute-api.${AWS::Region}.amazonaws.com/Prod/a?b', SELF: !GetAtt FUrl.FunctionUrl}}", ""))
	expect(t, in, "refused", "would answer some requests for ServerlessRestApi", "--domain F=api.example.com")
	in.Stacks[0].Domains = map[string]string{"F": "Files.example"}
	expect(t, in, "F.E: {route: GET /a, auth: public", "F.url: {route: $default, domains: [files.example], auth: public", "SELF: https://files.example/\n",
		"with http://NODE/app/shop/a?b, where NODE")
	in.Stacks[0].Domains["ServerlessRestApi"] = "http://api.localhost:7070/v1"
	expect(t, in, "{route: GET /v1/a, domains: [api.localhost]", "HOOK: http://api.localhost:7070/v1/a?b", "!supply")
	in.Stacks[0].Domains = map[string]string{"ServerlessRestApi": "/v1"}
	expect(t, in, "{route: GET /v1/a, auth", "{route: $default, auth")
	in.Stacks[0].Domains = map[string]string{"F": "/a"}
	expect(t, in, "would answer some requests")
	for domain, want := range map[string]string{"F=nodot": "is no address", "F=a.example/{x}": "is no address", "G=a.example": "has no API, function URL or distribution G"} {
		id, address, _ := strings.Cut(domain, "=")
		in.Stacks[0].Domains = map[string]string{id: address}
		expect(t, in, "refused", want)
	}
}

func TestADomainComesFromTheTemplates(t *testing.T) {
	t.Parallel()
	in := project("t.yaml", oneFunction("Events: {E: {Type: HttpApi, Properties: {Path: /a, Method: get, ApiId: !Ref A}}}",
		"A: {Type: AWS::Serverless::HttpApi, Properties: {Domain: {DomainName: a.example, CertificateArn: x}}}, "+
			"D: {Type: AWS::ApiGatewayV2::DomainName, Properties: {DomainName: b.example}}, "+
			"M: {Type: AWS::ApiGatewayV2::ApiMapping, Properties: {ApiId: !Ref A, DomainName: !Ref D, ApiMappingKey: v1}}"))
	expect(t, in, "{route: GET /a, domains: [a.example], auth: public", "{route: GET /v1/a, domains: [b.example], auth: public", "!left-out")
	in.Stacks[0].Domains = map[string]string{"A": "mine.example"}
	expect(t, in, "domains: [mine.example]", "!a.example", "!b.example")
}

// distribution serves the bucket Site, an HTTP API below /api and a URL that needs IAM below /fn. Each change replaces a text in the template.
func distribution(changes ...string) Input {
	return project("t.yaml", strings.NewReplacer(changes...).Replace(`
Resources:
  Site: {Type: AWS::S3::Bucket}
  Access:
    Type: AWS::S3::BucketPolicy
    Properties:
      Bucket: !Ref Site
      PolicyDocument:
        Statement:
          Effect: Allow
          Principal: {Service: cloudfront.amazonaws.com}
          Action: s3:GetObject
          Resource: !Sub ${Site.Arn}/www/*
          Condition: {StringEquals: {'AWS:SourceArn': !Sub 'arn:aws:cloudfront::${AWS::AccountId}:distribution/${Front}'}}
  Control: {Type: AWS::CloudFront::OriginAccessControl}
  F:
    Type: AWS::Serverless::Function
    Properties:
      CodeUri: src
      Handler: app.run
      FunctionUrlConfig: {AuthType: AWS_IAM}
      Environment: {Variables: {HOME_PAGE: !Sub 'https://${Front.DomainName}/start'}}
      Events:
        In: {Type: HttpApi, Properties: {Path: '/api/items/{id}', Method: any}}
        Out: {Type: HttpApi, Properties: {Path: /hook, Method: post}}
  Signed: {Type: AWS::Lambda::Permission, Properties: {FunctionName: !Ref F, Action: 'lambda:InvokeFunctionUrl', Principal: cloudfront.amazonaws.com}}
  Front:
    Type: AWS::CloudFront::Distribution
    Properties:
      DistributionConfig:
        Enabled: true
        Aliases: [shop.example]
        CustomErrorResponses: [{ErrorCode: 403, ResponseCode: 200, ResponsePagePath: /index.html}]
        Origins:
          - {Id: site, DomainName: !GetAtt Site.RegionalDomainName, OriginPath: /www, OriginAccessControlId: !Ref Control}
          - {Id: api, DomainName: !Sub '${ServerlessHttpApi}.execute-api.${AWS::Region}.amazonaws.com', CustomOriginConfig: {OriginProtocolPolicy: https-only}}
          - {Id: url, DomainName: !Select [2, !Split [/, !GetAtt FUrl.FunctionUrl]], OriginAccessControlId: !GetAtt Control.Id}
        DefaultCacheBehavior: {TargetOriginId: site, Compress: true}
        CacheBehaviors:
          - {PathPattern: /api/*, TargetOriginId: api, AllowedMethods: [GET, HEAD, OPTIONS, PUT, PATCH, POST, DELETE]}
          - {PathPattern: fn*, TargetOriginId: url}
          - {PathPattern: '*.css', TargetOriginId: site}
          - {PathPattern: /img/*, TargetOriginId: site}`))
}

func TestCloudFrontsOriginsBecomeRoutes(t *testing.T) {
	t.Parallel()
	const host = "domains: [shop.example], "
	expect(t, distribution(),
		"{route: 'GET /{path*}', "+host+"auth: public, staticBucket: site/www, staticFallback: index.html}",
		"{route: 'GET /img/{path*}', "+host+"auth: public, staticBucket: site/www/img}",
		"{route: '/api/items/{id}', "+host+"auth: public", "{route: 'GET /fn/{path*}', "+host+"auth: public",
		"{route: '/api/{path+}', "+host+"staticBucket", // the bucket's api/ was never served
		"F.Events.Out: no request reaches it through Front", "HOME_PAGE: https://shop.example/start", "!/hook,", "!left-out")
	own := distribution()
	own.Stacks[0].Domains = map[string]string{"ServerlessHttpApi": "api.example", "F": "fn.example"}
	expect(t, own, "{route: POST /hook, domains: [api.example], auth: public", "{route: $default, domains: [fn.example], gateway", "!no request reaches")
}

func TestAnEventNamesTheOriginsOwnRoute(t *testing.T) {
	t.Parallel()
	expect(t, distribution(), "gateway: url, eventRoute: $default}", "!eventRoute: 'ANY /api")
	expect(t, distribution("/api/items/{id}", "/{proxy+}"), "{route: '/api/{proxy+}'", "eventRoute: 'ANY /{proxy+}'")
	expect(t, distribution("/api/items/{id}", "/{kind}/{id}"), "{route: '/api/{id}'", "eventRoute: 'ANY /{kind}/{id}'")
}

func TestAResponsePolicysCORSCarriesOver(t *testing.T) {
	t.Parallel()
	with := func(id string, changes ...string) Input {
		policy := strings.NewReplacer(changes...).Replace(`  Policy: {Type: AWS::CloudFront::ResponseHeadersPolicy, Properties: {ResponseHeadersPolicyConfig: {Name: p, CorsConfig: {
    AccessControlAllowOrigins: {Items: [maps.example]}, AccessControlAllowMethods: {Items: [ALL]}, AccessControlAllowHeaders: {Items: ['*']},
    AccessControlAllowCredentials: false, AccessControlMaxAgeSec: 60, OriginOverride: true}}}}`)
		return distribution("  Control:", policy+"\n  Control:", "TargetOriginId: url", "TargetOriginId: url, ResponseHeadersPolicyId: "+id,
			"Compress: true", "ResponseHeadersPolicyId: "+id, "{AuthType: AWS_IAM}", "{AuthType: AWS_IAM, Cors: {AllowOrigins: ['https://own.example']}}")
	}
	const cors = "cors: ['https://maps.example', 'http://maps.example'], corsMaxAge: 1m"
	expect(t, with("!Ref Policy"), "gateway: url, "+cors, "staticFallback: index.html, "+cors, "auth: public, staticBucket: site/www/img}", "!left-out")
	expect(t, with("!Ref Policy", "Override: true", "Override: false"), "gateway: url, cors: 'https://own.example'", "staticFallback: index.html, "+cors)
	expect(t, with("!Ref Policy", "maps.example", "'maps.example:*'"), "cannot allow the origin maps.example:*", "auth: public, staticBucket")
	expect(t, with("!Ref Policy", "Name: p", "CustomHeadersConfig: {Items: [{Header: a}]}"), "only the CORS headers", cors)
	expect(t, with(simpleCORS), "staticFallback: index.html, cors: '*'", "corsHeaders: [Accept]", "!left-out", "!now answers preflights")
	expect(t, distribution("TargetOriginId: url", "TargetOriginId: url, ResponseHeadersPolicyId: "+simpleCORS), "now answers preflights")
	expect(t, with("!Ref Policy", "['*']", "['X-Amz-*', X-Key]"), "corsHeaders: [Accept, X-Key]", "cannot allow the headers X-Amz-*")
	expect(t, with("of-another-stack"), "its policy is in no imported template")
}

func TestAProtectedDistributionStaysClosed(t *testing.T) {
	t.Parallel()
	unsigned := distribution("::OriginAccessControl}", "::OriginAccessControl, Properties: {OriginAccessControlConfig: {SigningBehavior: never}}}")
	unsigned.Stacks[0].Waive = advisedWaivers(unsigned) // for fn*
	expect(t, unsigned, "it needs IAM's signature", "!auth: public, staticBucket")
	for _, change := range [][]string{
		{"Enabled: true", "Enabled: false"},
		{"Enabled: true", "WebACLId: x"},
		{"Enabled: true", "Restrictions: {GeoRestriction: {RestrictionType: whitelist, Locations: [DE]}}"},
		{"Enabled: true", "Future: x"},
		{"Compress: true", "TrustedKeyGroups: [x]"},
		{"Compress: true", "FunctionAssociations: [{EventType: viewer-request, FunctionARN: x}]"},
		{"'*.css', TargetOriginId: site", "'*.css', TargetOriginId: site, TrustedSigners: [self]"},
		{"'*.css', TargetOriginId: site", "'*.css', TargetOriginId: api"},
		{"{Id: api,", "{Id: api, OriginCustomHeaders: [{HeaderName: a, HeaderValue: b}],"},
	} {
		expect(t, distribution(change...), "staticBucket", "may restrict the viewers", "--waive Front.", "!auth: public")
		waived := distribution(append(change, "Method: any}", "Method: any, Auth: {Authorizer: AWS_IAM}}")...)
		waived.Stacks[0].Waive = advisedWaivers(waived)
		expect(t, waived, "auth: public, staticBucket", "'/api/items/{id}', domains: [shop.example], gateway")
	}
	for _, change := range [][]string{
		{"/www/*", "/www/public/*"},
		{"distribution/${Front}", "distribution/${Control}"},
		{"StringEquals", "StringNotEquals"},
		{"s3:GetObject", "s3:ListBucket"},
		{"Effect: Allow", "Effect: Deny"},
		{"OriginPath: /www, OriginAccessControlId: !Ref Control", "OriginPath: /www"},
	} {
		expect(t, distribution(change...), "does not let CloudFront read", "!auth: public, staticBucket")
	}
	for _, change := range [][]string{{"Principal: cloudfront.", "Principal: sns."}, {", OriginAccessControlId: !GetAtt Control.Id", ""}} {
		in := distribution(change...)
		in.Stacks[0].Waive = advisedWaivers(in) // for fn*
		expect(t, in, "{route: 'GET /fn/{path*}', domains: [shop.example], gateway", "it needs IAM's signature")
	}
}

func TestHeadersThatCloudFrontDropsAreReported(t *testing.T) {
	t.Parallel()
	own := func(headers string) []string {
		return []string{
			"fn*,", "fn*, OriginRequestPolicyId: !Ref Policy,",
			"  Control:", "  Policy: {Type: AWS::CloudFront::OriginRequestPolicy, Properties: {OriginRequestPolicyConfig: {HeadersConfig: " + headers + "}}}\n  Control:",
		}
	}
	for _, c := range []struct {
		changes []string
		drops   bool
	}{
		{nil, true},
		{[]string{"fn*,", "fn*, OriginRequestPolicyId: b689b0a8-53d0-40ab-baf2-68738e2966ac,"}, false},
		{[]string{"fn*,", "fn*, ForwardedValues: {Headers: ['*']},"}, false},
		{own("{HeaderBehavior: allViewer}"), false},
		{own("{HeaderBehavior: allExcept, Headers: [Host]}"), false},
		{own("{HeaderBehavior: allExcept, Headers: [Host, X-User]}"), true},
		{own("{HeaderBehavior: whitelist, Headers: [Accept]}"), true},
	} {
		levels := map[Level]bool{}
		for _, n := range Import(distribution(c.changes...)).Notes {
			levels[n.Level] = levels[n.Level] || strings.Contains(n.Text, "that CloudFront drops")
		}
		// Only CloudFront may call the function's URL, whereas the API is open to everyone.
		if levels[Fails] != c.drops || !levels[Differs] {
			t.Errorf("with %q, the notes have the levels %v", c.changes, levels)
		}
	}
}
