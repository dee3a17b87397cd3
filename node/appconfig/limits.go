package appconfig

import (
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/setting"
)

// Limits declares the limits of an app, bound to l.
func Limits(l *clusterpb.Limits) setting.List {
	return setting.List{
		{Name: "maxFunctions", Value: &l.Functions, Help: "maximum number of functions"},
		{Name: "maxMemory", Value: (*setting.Bytes)(&l.MemoryBytes), Help: "largest memory limit that a function may have"},
		{Name: "maxTimeout", Value: (*setting.Millis)(&l.TimeoutMs), Help: "longest timeout that a function may request"},
		{Name: "maxPayload", Value: (*setting.Bytes)(&l.BodyBytes), Help: "largest request body of a call"},
		{Name: "maxStorage", Value: (*setting.Bytes)(&l.StorageBytes), Help: "storage quota for code, objects, queues, results, streams and tables"},
		{Name: "maxState", Value: (*setting.Bytes)(&l.StateBytes), Help: "quota for the definitions of functions, triggers, releases and other resources (default 32MiB)"},
		{Name: "maxConcurrency", Value: &l.MaxConcurrency, Help: "maximum number of calls that each node accepts at a time"},
		{Name: "maxExecutions", Value: &l.Executions, Help: "maximum number of open durable executions (default 1000000)"},
		{Name: "maxHistory", Value: (*setting.Bytes)(&l.HistoryBytes), Help: "largest history of one durable execution, with its inputs and results (default 100MiB)"},
		{Name: "rate", Value: &l.InvocationsPerSecond, Help: "maximum calls per second that each node accepts"},
		{Name: "burst", Value: &l.Burst, Help: "number of calls that the rate limit admits at once"},
		{Name: "budgetCalls", Value: &l.BudgetCalls, Help: "monthly budget of calls; Covey warns at 80% and 100%"},
		{Name: "budgetGbSeconds", Value: &l.BudgetGbSeconds, Help: "monthly budget of GB-seconds; Covey warns at 80% and 100%"},
		{Name: "budgetStop", Value: &l.BudgetStop, Help: "refuse calls once a monthly budget is used up"},
		{Name: "requirePermissions", Value: &l.RequirePermissions, Help: "deny all access to functions that list no permissions"},
	}
}
