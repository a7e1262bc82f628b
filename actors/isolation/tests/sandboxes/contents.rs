//! Unusual files: a hibernation either keeps them, or fails and leaves the sandbox running.

use umbel_isolation::sandboxes::{Exit, Keep, Level, SandboxRef, State};

use crate::support::{Place, python, shell, state};

/// A program that writes sparse files beyond the size of the disk, links, and unusual names.
const WRITE: &str = r"import os
def write(path, size, *offsets):
    with open(path, 'wb') as file:
        for offset in offsets: file.seek(offset); file.write(b'tea' * 3000)
        file.truncate(size)
long = 'é' * 120 + '/' + 'd' * 255
os.makedirs(long)
write('empty', 0); write('hole', 15 << 20); write('tail', (15 << 20) + 7, (15 << 20) - 8000)
write(long + '/holes', 40 << 20, 0, 5000000, 9 << 20); write(b'\xff\n=', 9000, 0)
os.link(long + '/holes', 'hard'); os.symlink('/' + long, 'soft'); os.mkfifo('pipe')
os.utime('empty', ns=(0, 1234567890000000012)); os.chmod('tail', 0o751); os.chmod(long, 0o555)";

/// A program that prints all that a hibernation keeps of each file.
const DESCRIBE: &str = r"import os, stat, zlib
def describe(path):
    found = os.lstat(path)
    print(path, oct(found.st_mode), found.st_mtime_ns, end=' ')
    if stat.S_ISLNK(found.st_mode): print(os.readlink(path))
    if stat.S_ISREG(found.st_mode):
        with open(path, 'rb') as file: print(found.st_nlink, found.st_size, zlib.crc32(file.read()))
    if stat.S_ISDIR(found.st_mode):
        for name in sorted(os.listdir(path)): describe(path + b'/' + name)
for name in sorted(os.listdir(b'.')): describe(name)";

async fn output(sandbox: &SandboxRef, code: &str) -> String {
    let done = python(sandbox, code).await;
    assert_eq!(done.exit, Exit::Code(0), "{done:?}");
    done.stdout
}

async fn places() -> impl Iterator<Item = Place> {
    Place::without_vm().await.into_iter().filter(Place::has_namespaces_or_skips)
}

#[tokio::test]
async fn sparse_files_links_and_unusual_names_are_the_same_after_a_hibernation() {
    for place in places().await {
        let sandbox = place.create("small").await;
        let before = output(&sandbox, &format!("{WRITE}\n{DESCRIBE}")).await;
        sandbox.hibernate(Keep::Files).await.unwrap();
        assert_eq!(output(&sandbox, DESCRIBE).await, before);
    }
}

#[tokio::test]
async fn a_container_with_more_files_without_data_than_its_disk_has_pages_is_resumed() {
    let Some(place) = Place::at(Level::Container, |_| {}).await else { return };
    place.register("tiny", "resources = { memory_gb = 0.125, disk_gb = 0.001 }");
    let sandbox = place.create("tiny").await;
    // Long paths fill an archive with few files.
    let many = "import os; deep = '/'.join(['d' * 250] * 15); os.makedirs(deep); os.chdir(deep)
for n in range(800):
    with open(str(n), 'w') as file: file.truncate(n % 2)";
    output(&sandbox, many).await;
    sandbox.hibernate(Keep::Files).await.unwrap();
    assert_eq!(shell(&sandbox, "find . -type f | wc -l").await, "800");
}

#[tokio::test]
async fn a_sandbox_whose_disk_is_full_is_resumed() {
    for place in places().await {
        // This size is no multiple of a page.
        place.register("tiny", "resources = { memory_gb = 0.125, disk_gb = 0.001 }");
        let sandbox = place.create("tiny").await;
        let before = shell(&sandbox, "! cat /dev/urandom >full; cksum full").await;
        sandbox.hibernate(Keep::Files).await.unwrap();
        assert_eq!(shell(&sandbox, "cksum full").await, before);
    }
}

#[tokio::test]
async fn a_path_that_a_resume_could_not_create_fails_the_hibernation() {
    for place in places().await {
        let sandbox = place.create("small").await;
        let longest = "import os
for _ in range(16): os.mkdir('d' * 254); os.chdir('d' * 254)
open('f' * 15, 'w').close()";
        output(&sandbox, longest).await;
        sandbox.hibernate(Keep::Files).await.unwrap();
        shell(&sandbox, "mv d* a; mkdir b; mv a b/$(printf %0253d 0)").await;
        let error = sandbox.hibernate(Keep::Files).await.unwrap_err().to_string();
        assert!(error.contains("b/000") && error.contains("4095 bytes"), "{error}");
        assert_eq!(state(&sandbox).await, State::Running);
        assert_eq!(shell(&sandbox, "find . -type f -printf %f").await, "f".repeat(15));
    }
}

#[tokio::test]
async fn a_sparse_file_that_is_too_large_to_search_fails_the_hibernation_of_a_container() {
    let Some(place) = Place::at(Level::Container, |_| {}).await else { return };
    let sandbox = place.create("small").await;
    shell(&sandbox, "truncate -s 1T vast").await;
    let error = sandbox.hibernate(Keep::Files).await.unwrap_err().to_string();
    assert!(error.contains("vast") && error.contains("16 GiB"), "{error}");
    shell(&sandbox, "rm vast").await;
    sandbox.hibernate(Keep::Files).await.unwrap();
}
