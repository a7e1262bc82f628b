//! Models for agents, by the own APIs of Anthropic, Gemini and OpenAI.
