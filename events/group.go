package events

import "github.com/covey-dev/covey/events/eventspb"

// Priorities lists the priorities, the highest first.
var Priorities = [...]eventspb.Priority{eventspb.Priority_PRIORITY_HIGH, eventspb.Priority_PRIORITY_NORMAL, eventspb.Priority_PRIORITY_LOW}

// ParsePriority returns the priority that users call "high" or "low". Any other name is normal, so the caller must have checked it.
func ParsePriority(name string) eventspb.Priority {
	switch name {
	case "high":
		return eventspb.Priority_PRIORITY_HIGH
	case "low":
		return eventspb.Priority_PRIORITY_LOW
	}
	return eventspb.Priority_PRIORITY_NORMAL
}

// PriorityName is the inverse of ParsePriority. It returns "" for the normal priority.
func PriorityName(p eventspb.Priority) string {
	switch p {
	case eventspb.Priority_PRIORITY_HIGH:
		return "high"
	case eventspb.Priority_PRIORITY_LOW:
		return "low"
	}
	return ""
}

// AwaitedGroup returns the group for which a message is held back, or "".
func AwaitedGroup(s *eventspb.Stored) string {
	if s.GetAfter().GetCounts() != nil {
		return ""
	}
	return s.GetAfter().GetGroup()
}
