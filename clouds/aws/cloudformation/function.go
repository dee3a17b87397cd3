package cloudformation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/permission"
)

// Defaults of Lambda.
const (
	lambdaTimeout = 3
	// minMemory is in MiB. A handler for 128 MB may need more here, because its files in /tmp count too.
	minMemory = 256
	// lambdaScratch is the size of /tmp, in MiB.
	lambdaScratch = 512
)

// function is an entry of the file's functions.
type function struct {
	name string
	// resource is nil for a function that the import adds.
	resource *resource
	// at is its place in a template. It is nil for an authorizer that the import adds.
	at *node
	// settings lacks the variables, the permissions and the triggers.
	settings, env *mapping
	variables     []*node
	secrets       []string
	role          *role
	// grants holds what its destinations need. Permissions includes them, once the policies are applied.
	grants, permissions []permission.Rule
	// async holds the settings of Lambda's asynchronous calls, which also apply to topics, buses, buckets and schedules.
	async *mapping
	// openURL means that a permission lets everyone call its URL.
	openURL bool
}

func (t *translator) function(name string) *function { return t.byName[name] }

func (t *translator) addFunction(name string) *function {
	f := &function{name: name, settings: new(mapping), env: new(mapping), async: new(mapping), role: new(role)}
	t.functions = append(t.functions, f)
	t.byName[name] = f
	return f
}

// functionOf returns the function that a node names. Without one, it leaves out the owner.
func (t *translator) functionOf(n, owner *node) *function {
	to, ok := t.targetOf(n, owner, "function")
	if !ok {
		return nil
	}
	return t.function(to.name)
}

func (t *translator) declareFunction(r *resource) {
	p := r.properties
	f := t.addFunction(t.nameOf(r))
	f.resource = r
	f.at = r.raw
	r.function = f
	f.settings.set("description", strings.Join(strings.Fields(p.get("Description").text()), " "))
	f.settings.set("runtime", "lambda")
	f.variables = p.get("Environment", "Variables").entries()
	for _, variable := range f.variables {
		f.env.put(variable.key, "") // see setVariables
	}
	t.code(f)
	t.layers(f)
	t.checkArchitecture(f)
	f.settings.set("memory", mebibytes(max(p.get("MemorySize").number(0), minMemory)))
	if size := p.get("EphemeralStorage", "Size").number(0); size > lambdaScratch {
		f.settings.set("scratch", mebibytes(size))
	}
	f.settings.set("timeout", seconds(p.get("Timeout").number(lambdaTimeout)))
	if reserved := p.get("ReservedConcurrentExecutions"); reserved.number(-1) == 0 {
		t.refuse(reserved, "0 disables the function, which Covey cannot do; leave it out with --skip %s", r.id)
	} else {
		f.settings.set("maxConcurrency", max(reserved.number(0), 0))
	}
	t.provision(f, p)
	t.checkAlias(p.get("AutoPublishAlias"))
	t.suggestPreload(p)
	if n := p.get("DurableConfig"); n != nil {
		durable := new(mapping)
		durable.set("timeout", seconds(n.get("ExecutionTimeout").number(0)))
		durable.set("retention", secondsUnless(n.get("RetentionPeriodInDays").number(14)*24*3600, 14*24*3600))
		f.settings.put("durable", durable)
	}
	if p.get("LoggingConfig", "LogFormat").text() == "Text" {
		f.env.set("AWS_LAMBDA_LOG_FORMAT", "Text")
	}
	f.env.set("AWS_LAMBDA_LOG_LEVEL", p.get("LoggingConfig", "ApplicationLogLevel").text())
	t.assumeRole(f)
}

func mebibytes(n int) string {
	if n%1024 == 0 {
		return fmt.Sprintf("%dGiB", n/1024)
	}
	return fmt.Sprintf("%dMiB", n)
}

// setVariables completes the variables of a function, once the addresses of the APIs are known. One whose value
// is unknown becomes a secret, so that a deploy waits for it.
func (t *translator) setVariables(f *function) {
	for _, n := range f.variables {
		value := t.withAddresses(t.withSocketAddresses(n, n.symbolic()))
		if !hasHole(value) {
			f.env.put(n.key, value)
			continue
		}
		f.env.remove(n.key)
		h, _ := t.soleHole(value)
		if h.secret == "" { // the functions of a stack share equal values
			what := n.tmpl.identifyHoles(value)
			h = hole{secret: n.tmpl.prefix + n.key + "-" + shortHash(what, h.what), owner: n.tmpl, what: cmp.Or(h.what, what)}
		}
		t.giveSecret(f, n.key, n, h)
	}
}

// addSecret lists a secret. With the variable "", the function reads it through AWS's APIs.
func (f *function) addSecret(variable, name string) {
	entry := name
	if variable != "" && variable != name {
		entry = variable + "=" + name
	}
	if !slices.Contains(f.secrets, entry) {
		f.secrets = append(f.secrets, entry)
	}
}

func (t *translator) provision(f *function, p *node) {
	f.settings.set("minInstances", p.get("ProvisionedConcurrencyConfig", "ProvisionedConcurrentExecutions").number(0))
}

// suggestPreload never sets preload, because forks share /tmp and the memory limit, and SnapStart's copies do not.
func (t *translator) suggestPreload(p *node) {
	applyOn := p.get("SnapStart", "ApplyOn")
	if applyOn.text() != "PublishedVersions" {
		return
	}
	if strings.HasPrefix(p.get("Runtime").text(), "python") {
		t.note(Differs, applyOn, "each instance repeats the import, and SnapStart's hooks do not run; if concurrent calls can share /tmp, set preload: true")
	} else {
		t.note(Differs, applyOn, "each instance repeats the initialization, and SnapStart's hooks do not run; to keep instances warm, set minInstances")
	}
}

func (t *translator) checkAlias(n *node) {
	if name := n.text(); name != "" && name != "live" {
		t.note(Differs, n, "triggers and references use the alias live; if code calls %s by name, create it with `covey alias set`", name)
	}
}

func (t *translator) alias(r *resource) {
	if f := t.functionOf(r.properties.get("FunctionName"), r.properties); f != nil {
		t.provision(f, r.properties)
		t.checkAlias(r.properties.get("Name"))
	}
}

func (t *translator) connectFunction(r *resource) {
	p := r.properties
	f := r.function
	deadLetters := cmp.Or(p.get("DeadLetterQueue"), p.get("DeadLetterConfig"))
	deadLetters.get("Type").accept("SQS", "SNS")
	t.deadLetters(f.async, deadLetters.get("TargetArn"), f)
	t.invokeConfig(f, p.get("EventInvokeConfig"))
	for _, event := range p.get("Events").entries() {
		if !t.skips(r.id+"."+event.key, event) {
			t.event(f, event)
		}
	}
	if url := p.get("FunctionUrlConfig"); url != nil {
		f.openURL = true // SAM adds the permission
		t.functionURL(r, f, url)
	}
	for _, connector := range r.connectors.entries() {
		t.connector(f, connector.get("Properties"))
	}
}

func (t *translator) invokeConfigResource(r *resource) {
	if f := t.functionOf(r.properties.get("FunctionName"), r.properties); f != nil {
		t.invokeConfig(f, r.properties)
	}
}

func (t *translator) invokeConfig(f *function, n *node) {
	if retries := n.get("MaximumRetryAttempts").number(2); retries != 2 {
		f.async.set("attempts", retries+1)
	}
	f.async.set("maxAge", secondsUnless(n.get("MaximumEventAgeInSeconds").number(0), 6*3600))
	for _, outcome := range []string{"Success", "Failure"} {
		t.destination(f.async, "on"+outcome, n.get("DestinationConfig", "On"+outcome), f)
	}
}

// destination sets onSuccess or onFailure, and lets the function send there.
func (t *translator) destination(settings *mapping, key string, n *node, f *function) {
	if n == nil {
		return
	}
	n.get("Type").accept("SQS", "SNS", "Lambda", "EventBridge")
	if n.get("Destination") == nil {
		t.leaveOut(n, "SAM would create the destination; define it in the template, and name it in Destination")
	} else if to, ok := t.targetOf(n.get("Destination"), n, "queue", "topic", "bus", "function"); ok {
		settings.set(key, to.String())
		f.allowSend(to)
	}
}

// deadLetters names a dead-letter queue or topic. The function may be nil.
func (t *translator) deadLetters(settings *mapping, n *node, f *function) {
	if n == nil {
		return
	}
	if f != nil && f.settings.get("durable") != nil {
		t.leaveOut(n, "a failed execution stays among the function's own dead letters; see `covey execution list`")
	} else if to, ok := t.targetOf(n, n, "queue", "topic"); ok {
		settings.set("deadLetter", to.String())
	}
}

// allowSend lets a function's triggers use a destination.
func (f *function) allowSend(to target) {
	action := permission.Send
	if to.kind == "function" {
		action = permission.Invoke
	}
	f.grants = append(f.grants, permission.Rule{Kind: to.kind, Name: to.name, Actions: []permission.Action{action}})
}

func (t *translator) lambdaPermission(r *resource) {
	p := r.properties
	principal := p.get("Principal").symbolic()
	action := p.get("Action").text()
	to, _ := parseTarget(p.get("FunctionName").symbolic(), "function")
	if url := t.resourceIn(p.child("FunctionName").peek()); url != nil && url.typeName == "AWS::Lambda::Url" { // its FunctionArn
		to, _ = parseTarget(url.property("TargetFunctionArn").peek(), "function")
	}
	forURL := p.get("FunctionUrlAuthType").accept("NONE") && action == "lambda:InvokeFunctionUrl"
	unrestricted := len(p.parts) == 4 // any further property is a condition
	switch f := t.function(to.name); {
	case principal == "cloudfront.amazonaws.com" && action == "lambda:InvokeFunctionUrl":
		source := p.child("SourceArn")
		if by := t.resourceIn(source.peek()); by != nil || source == nil {
			t.readers = append(t.readers, reader{resource: to.arn(), by: by})
		}
	case strings.HasSuffix(principal, ".amazonaws.com"):
	case principal == "*" && forURL && f != nil:
		f.openURL = f.openURL || unrestricted
	case p.get("InvokedViaFunctionUrl").flag(false):
	default:
		t.leaveOut(p, "%s may no longer call the function; give that caller a token, or a grant with `covey permissions grant`", principal)
	}
}
