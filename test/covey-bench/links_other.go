//go:build !linux

package main

// linkSteps returns nothing, because the lab needs Linux.
func linkSteps(*bench) []step { return nil }
