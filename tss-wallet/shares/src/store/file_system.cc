// RocksDB environments that hold one descriptor for each directory and skip the syncs that protect nothing, and one of which never
// waits for the disk. RocksDB has no option for any of this, and its C API cannot make an environment.

#include <sys/stat.h>

#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>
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

bool HasPrefix(std::string_view path, std::string_view prefix)
{
    return path.substr(path.rfind('/') + 1, prefix.size()) == prefix;
}

// One user's reference to an open directory. The last reference closes the descriptor.
class SharedDirectory final : public FSDirectoryWrapper {
public:
    explicit SharedDirectory(std::shared_ptr<FSDirectory> open) : FSDirectoryWrapper(open.get()), m_open(std::move(open)) {}

    IOStatus Close(const IOOptions&, IODebugContext*) override { return IOStatus::OK(); }

private:
    const std::shared_ptr<FSDirectory> m_open;
};

// RocksDB opens a database's directory for itself and again for each column family that it creates, and keeps all of them open.
class SharingFileSystem final : public FileSystemWrapper {
public:
    SharingFileSystem() : FileSystemWrapper(FileSystem::Default()) {}

    const char* Name() const override { return "SharingFileSystem"; }

    IOStatus NewDirectory(const std::string& name, const IOOptions& options, std::unique_ptr<FSDirectory>* directory,
                          IODebugContext* debug) override
    {
        const std::optional<Identity> identity{Identify(name)};
        std::shared_ptr<FSDirectory> open{identity ? Find(*identity) : nullptr};
        if (!open) {
            std::unique_ptr<FSDirectory> opened;
            if (IOStatus status{target()->NewDirectory(name, options, &opened, debug)}; !status.ok()) return status;
            open = std::move(opened);
            // If the directory was replaced meanwhile, it is unknown which one is open.
            if (identity && identity == Identify(name)) Remember(*identity, open);
        }

        *directory = std::make_unique<SharedDirectory>(std::move(open));
        return IOStatus::OK();
    }

private:
    // A path alone may lead to another directory by now, whose syncs would then be lost. An open directory keeps its inode.
    using Identity = std::tuple<dev_t, ino_t, std::string>;

    static std::optional<Identity> Identify(const std::string& name)
    {
        struct stat found;
        if (stat(name.c_str(), &found) != 0) return std::nullopt;
        return Identity{found.st_dev, found.st_ino, name};
    }

    std::shared_ptr<FSDirectory> Find(const Identity& identity)
    {
        const std::lock_guard lock{m_mutex};
        const auto found{m_open.find(identity)};
        return found == m_open.end() ? nullptr : found->second.lock();
    }

    void Remember(const Identity& identity, const std::shared_ptr<FSDirectory>& open)
    {
        const std::lock_guard lock{m_mutex};
        std::erase_if(m_open, [](const auto& entry) { return entry.second.expired(); });
        m_open[identity] = open;
    }

    std::mutex m_mutex;
    std::map<Identity, std::weak_ptr<FSDirectory>> m_open;
};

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

// Set while the thread creates a database. Its caller syncs the manifest before the first write.
thread_local bool t_is_creating{false};

// A creation opens its manifest again once CURRENT names it, and syncs it for each column family. Those syncs are skipped. A power
// cut may then lose column families that are still empty, which the next opening creates again.
class Manifest final : public FSWritableFileOwnerWrapper {
public:
    using FSWritableFileOwnerWrapper::FSWritableFileOwnerWrapper;

    IOStatus Sync(const IOOptions& options, IODebugContext* debug) override
    {
        return t_is_creating ? IOStatus::OK() : target()->Sync(options, debug);
    }
};

class SparingFileSystem final : public FileSystemWrapper {
public:
    using FileSystemWrapper::FileSystemWrapper;

    const char* Name() const override { return "SparingFileSystem"; }

    IOStatus ReopenWritableFile(const std::string& name, const FileOptions& options, std::unique_ptr<FSWritableFile>* file,
                                IODebugContext* debug) override
    {
        const IOStatus status{target()->ReopenWritableFile(name, options, file, debug)};
        return HasPrefix(name, "MANIFEST-") ? Wrap<Manifest>(status, file) : status;
    }
};

class UnsyncedFileSystem final : public FileSystemWrapper {
public:
    using FileSystemWrapper::FileSystemWrapper;

    const char* Name() const override { return "UnsyncedFileSystem"; }

    IOStatus NewWritableFile(const std::string& name, const FileOptions& options, std::unique_ptr<FSWritableFile>* file,
                             IODebugContext* debug) override
    {
        return Wrap<UnsyncedFile>(target()->NewWritableFile(name, options, file, debug), file);
    }

    IOStatus ReopenWritableFile(const std::string& name, const FileOptions& options, std::unique_ptr<FSWritableFile>* file,
                                IODebugContext* debug) override
    {
        return Wrap<UnsyncedFile>(target()->ReopenWritableFile(name, options, file, debug), file);
    }

    IOStatus NewDirectory(const std::string& name, const IOOptions& options, std::unique_ptr<FSDirectory>* directory,
                          IODebugContext* debug) override
    {
        return Wrap<UnsyncedDirectory>(target()->NewDirectory(name, options, directory, debug), directory);
    }
};

} // namespace

// The caller frees the result with rocksdb_env_destroy. It shares the default environment's threads.
extern "C" rocksdb_env_t* keyless_new_env(bool syncs)
{
    std::shared_ptr<FileSystem> files{std::make_shared<SharingFileSystem>()};
    if (syncs) {
        files = std::make_shared<SparingFileSystem>(files);
    } else {
        files = std::make_shared<UnsyncedFileSystem>(files);
    }
    return new rocksdb_env_t{NewCompositeEnv(files).release(), false};
}

extern "C" void keyless_set_creating(bool is_creating)
{
    t_is_creating = is_creating;
}
