//! Untrusted code as a tool. This test is not among the runtime's, because those do not build QuickJS.

use umbel_testkit::agents::*;

#[tokio::test]
async fn the_service_for_untrusted_code_is_a_tool() {
    /// Runs JavaScript, TypeScript or Python.
    #[derive(Clone, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
    struct RunCode {
        language: String,
        code: String,
    }
    impl umbel_services::Method for RunCode {
        const NAME: &'static str = "run_code";
        type Answer = umbel_code::Done;
    }
    let place = Place::new().await;
    let code = umbel_code::Code::start(&place.system, umbel_code::CodeOptions::from_env().unwrap())
        .await
        .unwrap();
    place.services.start(code.service("code")).await.unwrap();
    let (_, ada) = start(place.builder(obedient()), desk().tool::<RunCode>("code")).await;
    has(
        say(&ada, r#"run_code {"language": "js", "code": "console.log(6 * 7 + 'tea')"}"#).await,
        "42tea",
    );
}
