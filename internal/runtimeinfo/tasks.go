package runtimeinfo

import "strings"

// TasksHandler is the handler of a function whose code declares tasks. A colon and a list of modules may follow it.
const TasksHandler = "tasks"

// ServesTasks reports whether a handler is [TasksHandler], with or without modules.
func ServesTasks(handler string) bool {
	return handler == TasksHandler || strings.HasPrefix(handler, TasksHandler+":")
}
