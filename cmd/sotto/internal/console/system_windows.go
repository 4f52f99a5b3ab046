package console

import (
	"io/fs"
	"os"
	"strings"
	"syscall"
	"unsafe"
)

// startedByPowerShell reports whether the nearest shell among the ancestors of this process is PowerShell.
// The parent itself may be the launcher of a package manager.
func startedByPowerShell() bool {
	processes := listProcesses()
	for id := uint32(os.Getpid()); processes[id] != nil; {
		process := processes[id]
		switch strings.ToLower(syscall.UTF16ToString(process.ExeFile[:])) {
		case "powershell.exe", "powershell_ise.exe", "pwsh.exe":
			return true
		case "cmd.exe":
			return false
		}
		delete(processes, id) // IDs are reused, so the ancestors can form a cycle
		id = process.ParentProcessID
	}
	return false
}

// listProcesses returns the running processes by their IDs, or none if Windows refuses.
func listProcesses() map[uint32]*syscall.ProcessEntry32 {
	snapshot, err := syscall.CreateToolhelp32Snapshot(syscall.TH32CS_SNAPPROCESS, 0)
	if err != nil {
		return nil
	}
	defer syscall.CloseHandle(snapshot)
	processes := make(map[uint32]*syscall.ProcessEntry32)
	var entry syscall.ProcessEntry32
	entry.Size = uint32(unsafe.Sizeof(entry))
	for err := syscall.Process32First(snapshot, &entry); err == nil; err = syscall.Process32Next(snapshot, &entry) {
		processes[entry.ProcessID] = new(entry)
	}
	return processes
}

func hasHiddenAttribute(entry fs.DirEntry) bool {
	info, err := entry.Info()
	if err != nil {
		return false
	}
	data, ok := info.Sys().(*syscall.Win32FileAttributeData)
	return ok && data.FileAttributes&syscall.FILE_ATTRIBUTE_HIDDEN != 0
}
