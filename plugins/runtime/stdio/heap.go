package stdio

import "fmt"

// heapSize leaves room beside the heap for the rest of a process.
func heapSize(memory int64) int64 { return min(max(memory-64<<20, memory/2), memory/10*9) }

// NodeHeapFlag returns the flag that fits the heap of Node.js into a memory limit.
func NodeHeapFlag(memory int64) string {
	return fmt.Sprint("--max-old-space-size=", max(heapSize(memory)>>20, 16))
}

// HeapVariables returns variables that tell Node.js, Java and .NET a memory limit that they cannot see.
func HeapVariables(memory int64) map[string]string {
	return map[string]string{
		"NODE_OPTIONS":           NodeHeapFlag(memory),
		"JAVA_TOOL_OPTIONS":      fmt.Sprintf("-XX:MaxRAM=%d -XX:MaxRAMPercentage=50", memory),
		"DOTNET_GCHeapHardLimit": fmt.Sprintf("%x", heapSize(memory)),
	}
}
