// Package ticks fires schedules: it puts an event into the queue of a trigger whenever
// the trigger's schedule is due.
//
// One node does it, the leader of the control group. Should two believe to be it, each
// tick is still recorded once: the event is written in one transaction with the last tick
// of its schedule, on the condition that this one is older.
package ticks
