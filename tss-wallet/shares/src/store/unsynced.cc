// A RocksDB environment that never waits for the disk. RocksDB has no option for that, and its C API cannot make one.

#include <memory>
#include <string>
#include <utility>

#include "rocksdb/env.h"
#include "rocksdb/file_system.h"

// As db/c.cc defines it.
struct rocksdb_env_t {
    rocksdb::Env* rep;
    bool is_default;
};

namespace {

using namespace rocksdb;

class UnsyncedFile final : public FSWritableFileOwnerWrapper {
public:
    using FSWritableFileOwnerWrapper::FSWritableFileOwnerWrapper;

    IOStatus Sync(const IOOptions&, IODebugContext*) override { return IOStatus::OK(); }
    IOStatus Fsync(const IOOptions&, IODebugContext*) override { return IOStatus::OK(); }
};

class UnsyncedDirectory final : public FSDirectoryWrapper {
public:
    using FSDirectoryWrapper::FSDirectoryWrapper;

    IOStatus Fsync(const IOOptions&, IODebugContext*) override { return IOStatus::OK(); }
    IOStatus FsyncWithDirOptions(const IOOptions&, IODebugContext*, const DirFsyncOptions&) override
    {
        return IOStatus::OK();
    }
};

template <typename Wrapper, typename Opened>
IOStatus Wrap(IOStatus status, std::unique_ptr<Opened>* opened)
{
    if (status.ok()) *opened = std::make_unique<Wrapper>(std::move(*opened));
    return status;
}

class UnsyncedFileSystem final : public FileSystemWrapper {
public:
    UnsyncedFileSystem() : FileSystemWrapper(FileSystem::Default()) {}

    const char* Name() const override { return "UnsyncedFileSystem"; }

    IOStatus NewWritableFile(const std::string& name, const FileOptions& options, std::unique_ptr<FSWritableFile>* file,
                             IODebugContext* debug) override
    {
        return Wrap<UnsyncedFile>(target()->NewWritableFile(name, options, file, debug), file);
    }

    IOStatus NewDirectory(const std::string& name, const IOOptions& options, std::unique_ptr<FSDirectory>* directory,
                          IODebugContext* debug) override
    {
        return Wrap<UnsyncedDirectory>(target()->NewDirectory(name, options, directory, debug), directory);
    }
};

} // namespace

// The caller frees the result with rocksdb_env_destroy. It shares the default environment's threads.
extern "C" rocksdb_env_t* keyless_unsynced_env()
{
    return new rocksdb_env_t{NewCompositeEnv(std::make_shared<UnsyncedFileSystem>()).release(), false};
}
