package host

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Service is a binding's type, in lower case and without "trigger".
type Service string

// The services that the host knows.
const (
	HTTP       Service = "http"
	Timer      Service = "timer"
	Queue      Service = "queue"
	Blob       Service = "blob"
	ServiceBus Service = "servicebus"
	EventHub   Service = "eventhub"
	EventGrid  Service = "eventgrid"
	CosmosDB   Service = "cosmosdb"
	Table      Service = "table"
	// Warmup never fires.
	Warmup Service = "warmup"
)

// Role says what a function does with a binding.
type Role string

// The roles.
const (
	Trigger Role = "trigger"
	Input   Role = "input"
	Output  Role = "output"
)

const (
	// eventGridBus stands for all topics of Event Grid, because a trigger does not name its topic.
	eventGridBus = "event-grid"
	// deadLetterPath follows the name of a queue or a subscription of Service Bus.
	deadLetterPath = "/$DeadLetterQueue"
)

// Binding is a trigger, an input or an output. Source, Key and Partition may contain {expressions}.
type Binding struct {
	Name    string
	Service Service
	Role    Role
	// Kind and Source name a source of Covey. They are empty for HTTP and timers.
	Kind, Source string
	// Key is a blob's name, a document's ID or a row's key. Partition is a partition key or, for
	// an output to Cosmos DB, its path.
	Key, Partition string
	// Connection names the setting by which Azure would choose an account.
	Connection   string
	Subscription string
	// Many means that the handler gets a list of events.
	Many bool

	// Route includes the app's prefix. It keeps each %SETTING%, which may be a webhook's secret.
	// Methods are in upper case, and none means all. AuthLevel is in lower case.
	Route     string
	Methods   []string
	AuthLevel string

	// Schedule is in Covey's syntax.
	Schedule     string
	RunOnStartup bool

	// dataType is "binary", "string", or anything else for the default.
	dataType string
	// maxItems limits a batch of documents, or the rows of an input. 0 means the default.
	maxItems int
}

// fields holds the properties of a binding, by their names in lower case and without underscores.
type fields map[string]any

func fieldsOf(declared map[string]any) fields {
	all := fields{}
	for name, value := range declared {
		all[strings.ReplaceAll(strings.ToLower(name), "_", "")] = value
	}
	return all
}

// bindingReader interprets one binding, and records its problems in the function.
type bindingReader struct {
	*Binding
	f        *Function
	fields   fields
	settings settings
}

func (f *Function) readBindings(all []map[string]any, s settings) {
	triggers := 0
	for _, declared := range all {
		r := bindingReader{new(Binding), f, fieldsOf(declared), s}
		r.read()
		if r.Role == Trigger {
			triggers++
			f.Bindings = slices.Insert(f.Bindings, 0, r.Binding)
		} else {
			f.Bindings = append(f.Bindings, r.Binding)
		}
	}
	if triggers != 1 {
		f.refuse("", "it has %d triggers, and needs one", triggers)
	}
}

// get returns the first of some properties that has a value, with its settings expanded.
func (r bindingReader) get(names ...string) string {
	for _, name := range names {
		if text := textOf(r.fields[strings.ToLower(name)]); text != "" {
			value, used := r.f.expand(r.settings, name, text)
			r.f.Settings = append(r.f.Settings, used...)
			return value
		}
	}
	return ""
}

// lacks refuses a property that only Azure serves.
func (r bindingReader) lacks(property, feature, text string) {
	if value := textOf(r.fields[strings.ToLower(property)]); value != "" && !strings.EqualFold(value, "false") {
		r.f.refuse(feature, "%s", text)
	}
}

// read is one switch over the services.
func (r bindingReader) read() {
	r.Name = textOf(r.fields["name"])
	service, isTrigger := strings.CutSuffix(strings.ToLower(r.get("type")), "trigger")
	r.Service = Service(service)
	r.Role = Output
	if isTrigger {
		r.Role = Trigger
	} else if direction := strings.ToLower(r.get("direction")); direction == "in" || direction == "" {
		r.Role = Input
	}
	r.Connection = cmp.Or(textOf(r.fields["connection"]), textOf(r.fields["connectionstringsetting"]), textOf(r.fields["topicendpointuri"]), "AzureWebJobsStorage")
	r.dataType = strings.ToLower(r.get("dataType"))
	r.Many = strings.EqualFold(r.get("cardinality"), "many")
	r.maxItems, _ = strconv.Atoi(r.get("maxItemsPerInvocation", "take")) // 0 is the default
	r.lacks("sdkBinding", "sdk-bindings", "SDK-type bindings need Azure's own services; take plain values instead")
	roles := []Role{Trigger, Output}
	switch r.Service {
	case HTTP:
		r.readHTTP()
	case Timer:
		roles = roles[:1]
		r.readTimer()
	case Warmup:
		roles = roles[:1]
	case Queue:
		r.Many = false
		r.leadTo("queue", r.get("queueName"))
	case Blob:
		roles = append(roles, Input)
		r.Many = false
		container, key, _ := strings.Cut(r.get("path"), "/")
		r.Key = key
		r.leadTo("bucket", container)
	case ServiceBus:
		r.readServiceBus()
	case EventHub:
		r.leadTo("stream", r.get("eventHubName", "path"))
	case EventGrid:
		r.leadTo("bus", eventGridBus)
	case CosmosDB:
		roles = append(roles, Input)
		r.Many = true
		r.Key = r.get("id")
		r.Partition = r.get("partitionKey")
		r.leadTo("table", r.get("databaseName")+"."+r.get("containerName", "collectionName"))
		r.lacks("sqlQuery", "sqlQuery", "Covey does not run the sqlQuery of Cosmos DB; read a document by its id")
	case Table:
		roles = []Role{Input, Output}
		r.Key = r.get("rowKey")
		r.Partition = r.get("partitionKey")
		r.leadTo("table", r.get("tableName"))
		r.lacks("filter", "filter", "Covey does not evaluate a table's filter; use partitionKey and rowKey")
	default:
		feature, name := foreignService(service)
		r.f.refuse(feature, "Covey has no bindings for %s", cmp.Or(name, r.get("type")))
		return
	}
	if !slices.Contains(roles, r.Role) {
		r.f.refuse("", "its binding %s of the type %s cannot be a function's %s", r.Name, r.get("type"), r.Role)
	}
}

// foreignService returns the feature of a binding that only Azure serves, and its usual name if that is known.
func foreignService(service string) (feature, name string) {
	for _, known := range [][3]string{
		{"orchestration", "durable", "Durable Functions"},
		{"activity", "durable", "Durable Functions"},
		{"entity", "durable", "Durable Functions"},
		{"durable", "durable", "Durable Functions"},
		{"signalr", "signalr", "SignalR"},
		{"sql", "sql", "Azure SQL"},
		{"mcp", "mcp", "MCP"},
	} {
		if strings.HasPrefix(service, known[0]) {
			return known[1], known[2]
		}
	}
	return service, ""
}

func (r bindingReader) readHTTP() {
	if r.Role != Trigger {
		return
	}
	r.AuthLevel = strings.ToLower(cmp.Or(r.get("authLevel"), functionLevel))
	r.Route = r.f.Name
	if r.fields["route"] != nil {
		r.Route = textOf(r.fields["route"])
	}
	methods, isList := r.fields["methods"].([]any)
	if r.fields["methods"] != nil && !isList {
		r.f.refuse("", "its methods are no list")
	}
	for _, method := range methods {
		r.Methods = append(r.Methods, strings.ToUpper(textOf(method)))
	}
}

func (r bindingReader) readTimer() {
	r.Schedule = r.get("schedule")
	r.RunOnStartup = isTrue(r.get("runOnStartup"))
	if interval := parseTimeSpan(r.Schedule); interval > 0 {
		r.Schedule = fmt.Sprintf("rate(%d seconds)", max(interval/time.Second, 1))
	} else if len(strings.Fields(r.Schedule)) == 5 { // with seconds, the days match as they do in Azure
		r.Schedule = "0 " + r.Schedule
	} else if r.Schedule == "" {
		r.f.refuse("", "its timer has no schedule")
	}
}

func (r bindingReader) readServiceBus() {
	r.lacks("isSessionsEnabled", "sessions", "Covey has no sessions of Service Bus; messages with the same key stay in order without them")
	subscription := r.get("subscriptionName")
	switch queue := r.get("queueName"); {
	case queue != "":
		r.leadTo("queue", queue)
	case strings.HasSuffix(strings.ToLower(subscription), strings.ToLower(deadLetterPath)):
		r.leadTo("queue", r.get("topicName")+"/"+subscription)
	default:
		r.Subscription = strings.ToLower(subscription)
		r.leadTo("topic", r.get("topicName"))
	}
}

// leadTo sets the binding's source. Only a call can complete a name that has an expression.
func (r bindingReader) leadTo(kind, name string) {
	r.Kind = kind
	r.Source = name
	if strings.Contains(name, "{") && r.Role != Trigger {
		return
	}
	r.Source = sourceName(name)
	lacksPart := name != strings.Trim(name, ".") // of DATABASE.CONTAINER
	if !isSourceName(r.Source) || strings.Contains(name, "{") || lacksPart {
		r.f.refuse("", "its binding %s names %q, and Covey needs a fixed name of 1 to %d characters", r.Name, name, maxSourceName)
	}
}

const maxSourceName = 63

// sourceName returns Covey's name for one of Azure's, most of which ignore case.
func sourceName(name string) string {
	parts := strings.FieldsFunc(strings.ToLower(name), func(c rune) bool { return c == '/' || c == '$' })
	return strings.Trim(strings.Map(sourceRune, strings.Join(parts, ".")), "-_.")
}

func sourceRune(c rune) rune {
	switch {
	case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '_', c == '.':
		return c
	}
	return '-'
}

func isSourceName(name string) bool {
	return name != "" && len(name) <= maxSourceName && name == strings.Trim(strings.Map(sourceRune, name), "-_.")
}
