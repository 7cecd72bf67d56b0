// Package backups tests the commands that back up and restore, with real processes.
//
// TestBackupsUnderLoad backs up three brokers under the load of package workload, while it kills
// leaders and the backup command. A standby site follows the backups. The test then destroys the
// primary site, fails over to the standby, and logs what that has cost. It restores each other
// backup to one, five or three brokers, and compares the result with what the clients were told.
// A seed reproduces its choices, but not their timing. These flags make the tests longer:
//
//	PATH=$(.ci/seaweedfs):$PATH go test ./integration/backups -v -timeout 1h \
//		-backups.count 20 -backups.pending 1000000
//
// TestTopicIsRestoredUnderLoad deletes one topic and restores it by the manual's steps, while the
// other topics have that load and a broker is killed. TestWorkflowQueueIsRestored does it with a
// workflow queue, whose runs an oracle judges.
//
// TestOldBackups restores the backups in testdata, which earlier commits have written. After a
// change of the format, add one and keep the others:
//
//	go test ./integration/backups -run TestWriteOldBackup -backups.commit COMMIT
package backups
