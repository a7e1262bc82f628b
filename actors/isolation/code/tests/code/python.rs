//! Python code behaves as a file that `python3` runs.

use umbel_code::{Ended, Isolation, Run};

use crate::start;

#[tokio::test]
async fn the_code_is_a_file_in_a_directory_that_is_on_the_path() {
    let text = "import inspect, os, traceback
open('helper.py', 'w').write('x = 7')
import helper
def f(): return 1 / 0
class A: pass
os.chdir('/')
try: f()
except Exception: trace = traceback.format_exc()
print(helper.x, open(__file__).read(6), 'return 1 / 0' in trace, inspect.getsource(f), inspect.getsource(A))";
    for isolation in [Isolation::Strongest, Isolation::Reduced] {
        let code = start(|options| options.host.isolation = isolation).await;
        for name in ["script", "/some/where/a.py", "..", &"é".repeat(200)] {
            let done = code.run(Run::new("py", text).file_name(name)).await.unwrap();
            assert_eq!(
                done.stdout, "7 import True def f(): return 1 / 0\n class A: pass\n\n",
                "{done:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_pool_of_processes_works_with_each_start_method() {
    let code = start(|options| options.limits.memory_bytes = 256 << 20).await;
    if !code.isolation().unwrap().namespaces {
        return umbel_testkit::skip("namespaces", "run as root, or permit user namespaces");
    }
    let text = "import concurrent.futures as futures, multiprocessing
factor = input_data
def times(x): return x * factor
if __name__ == '__main__':
    for method in ['fork', 'spawn', 'forkserver']:
        with futures.ProcessPoolExecutor(1, multiprocessing.get_context(method)) as pool:
            print(*pool.map(times, [1, 2]))";
    let done = code.run(Run::new("py", text).input(3)).await.unwrap();
    assert_eq!((done.stdout, done.stderr), ("3 6\n".repeat(3), String::new()));
}

#[tokio::test]
async fn a_finalizer_sees_the_globals_of_the_code() {
    let code = start(|_| {}).await;
    let text = "class A:\n def __del__(self): print(early, late)\nearly = 1\na = [A()]\nlate = 2";
    let done = code.run(Run::new("py", text)).await.unwrap();
    assert_eq!((done.stdout.as_str(), done.stderr.as_str()), ("1 2\n", ""));
}

#[tokio::test]
async fn an_uncaught_exception_goes_to_the_hook_of_the_code() {
    let code = start(|_| {}).await;
    let text = "import sys\nsys.excepthook = lambda kind, *_: print(kind.__name__)\n1 / 0";
    let done = code.run(Run::new("py", text)).await.unwrap();
    assert_eq!(
        (done.ended, done.stdout.as_str(), done.stderr.as_str()),
        (Ended::Raised, "ZeroDivisionError\n", "")
    );
}

#[tokio::test]
async fn a_value_with_the_method_tolist_can_be_returned() {
    let code = start(|_| {}).await;
    let text = "import array; return_val({'a': array.array('i', [1, 2])})";
    let done = code.run(Run::new("py", text)).await.unwrap();
    assert_eq!(done.ret_val.as_deref(), Some(r#"{"a": [1, 2]}"#));
}
